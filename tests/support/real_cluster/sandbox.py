"""What `test_sandbox.py` shares with other tests."""

from __future__ import annotations

from pathlib import Path


def list_process_tree(root: int) -> list[int]:
    pids, parents = [root], {}
    for path in Path("/proc").iterdir():
        if path.name.isdigit() and (stat := _read_stat(int(path.name))):
            parents[int(path.name)] = int(stat[1])
    for pid in pids:  # The loop also visits the children that it appends.
        pids += [child for child, parent in parents.items() if parent == pid]
    return pids


def is_alive(pid: int) -> bool:
    stat = _read_stat(pid)
    return stat is not None and stat[0] != "Z"


def _read_stat(pid: int) -> list[str] | None:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    except OSError:
        return None
