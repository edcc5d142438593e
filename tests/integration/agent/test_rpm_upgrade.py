"""The RPM's post-install scriptlet, which runs while the previous version's files still exist."""

import subprocess
from importlib.machinery import PathFinder
from pathlib import Path

SPEC = Path(__file__).parents[3] / "node_agent/packaging/rpm/eip-agent.spec"


def test_package_of_previous_version_does_not_hide_new_module(tmp_path: Path) -> None:
    module, manifest = tmp_path / "report.py", tmp_path / "files"
    current_files = [module, manifest, tmp_path / "aws/__init__.py"]
    for path in [*current_files, tmp_path / "report/__init__.py"]:
        path.parent.mkdir(exist_ok=True)
        path.touch()
    manifest.write_text("".join(f"{path}\n" for path in current_files))
    spec = SPEC.read_text()
    cleanup = spec[spec.index("stale_files=") : spec.index("[ -d /run/systemd/system ]")]

    subprocess.run(["sh", "-c", cleanup.replace("/usr/lib/eip-agent", str(tmp_path))], check=True)

    found = PathFinder.find_spec("report", [str(tmp_path)])
    assert found is not None
    assert found.origin == str(module)
    assert all(path.exists() for path in current_files)
