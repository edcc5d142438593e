"""Puts the agent's single file into the wheel and the sdist. All else is in pyproject.toml."""

from __future__ import annotations

import runpy
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

HERE = Path(__file__).resolve().parent
CARRIED = "eip_arbiter_cli/eip-agent.sh"


def carry(folder: Path, version: str) -> None:
    """A release and an sdist bring the file along; a clone makes it, with Python alone."""
    brought, build = HERE / "src" / CARRIED, HERE.parent / "node_agent/packaging/layout.py"
    if brought.exists():
        content = brought.read_bytes()
    elif build.exists():
        content = runpy.run_path(str(build))["single_file"](version)
    else:
        raise SystemExit(
            "The folder node_agent is not next to cli. Install from a whole checkout, with pip 21.3"
            " or newer (an older one copies cli away): pip install --upgrade pip"
        )
    (folder / CARRIED).parent.mkdir(parents=True, exist_ok=True)
    (folder / CARRIED).write_bytes(content)


class Wheel(build_py):
    """Builds the modules, and the agent."""

    def run(self) -> None:
        """See the class."""
        super().run()
        carry(Path(self.build_lib), self.distribution.get_version())


class Source(sdist):
    """Packs the sources, and the agent."""

    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        """See the class."""
        super().make_release_tree(base_dir, files)
        carry(Path(base_dir, "src"), self.distribution.get_version())


setup(cmdclass={"build_py": Wheel, "sdist": Source})
