"""Runs the CLI or the agent in this process, and writes what it has used to a file.

Usage: `python interfaces_launcher.py RESULT_FILE MODULE IMPORT_PATH ARGUMENT...`

This script imports almost nothing, so that the figures are those of the product. They are written
when the program exits or receives SIGTERM.
"""

import os
import sys
import time

LOOPBACK = "127.0.0.1"
"""The address of the emulator and of its metadata service."""


def read_peak_mb(process: int | str = "self") -> float:
    """Return a process's peak resident memory. `getrusage` would include its parent's."""
    with open(f"/proc/{process}/status", encoding="utf-8") as file:  # noqa: PTH123
        return next(int(line.split()[1]) for line in file if line.startswith("VmHWM")) / 1024


def _refuse_other_peers(event: str, arguments: tuple[object, ...]) -> None:
    """Keep the program away from anything real, such as a Corosync on this machine."""
    if event == "socket.connect":
        peer = arguments[1]
        if not (isinstance(peer, tuple) and peer[0] == LOOPBACK):
            raise ConnectionRefusedError("the benchmark allows only connections to the emulator")


def main() -> None:
    """Run the module's `main`, and write its CPU time, its tools' CPU time, memory and sleeps."""
    result_file, module, import_path, *sys.argv[1:] = sys.argv[1:]
    sys.path[:0] = import_path.split(os.pathsep)
    sys.addaudithook(_refuse_other_peers)
    sleeps, real_sleep = list[float](), time.sleep

    def sleep(seconds: float) -> None:
        sleeps.append(seconds)
        real_sleep(min(seconds, 0.1))  # The fake nodes react immediately.

    def write_result() -> None:
        tools_seconds = os.times().children_user + os.times().children_system
        figures = time.process_time(), tools_seconds, read_peak_mb(), sum(sleeps)
        with open(result_file, "w", encoding="utf-8") as file:  # noqa: PTH123
            print(*figures, file=file)

    if sys.argv[1] == "run":
        import signal  # noqa: PLC0415 - the daemon also imports it

        def stop(*_: object) -> None:
            write_result()
            os._exit(0)

        signal.signal(signal.SIGTERM, stop)
    elif module.startswith("eip_arbiter_cli"):
        time.sleep = sleep  # type: ignore[assignment]
    elif sys.argv[1] == "setup":
        from eip_agent.setup import command  # noqa: PLC0415 - only `setup` imports it

        command.LOCK_PATH = f"{result_file}.lock"
    try:
        sys.exit(__import__(module, fromlist=["main"]).main())
    finally:
        write_result()


if __name__ == "__main__":
    main()
