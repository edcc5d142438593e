"""The API that operators invoke to inspect and control clusters. Start reading at `handler`."""
