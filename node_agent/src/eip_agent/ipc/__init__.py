"""The files and the pipe through which the commands and the resource agent reach the daemon.

status: The record in the status file. Start reading here.
status_reader: Reads that file, and is all that `eip-agent status` runs.
recheck: Asks the daemon to repeat its checks.
verdict_files: What the resource agent reads.
followed_file: The resources that were removed or renamed.
"""
