"""Build hooks that add the agent's installer and the contract to the wheel and the sdist.

`eip-arbiter join` copies the installer to the nodes. All package metadata is in pyproject.toml.
"""

from __future__ import annotations

import runpy
import shutil
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

PROJECT_DIR = Path(__file__).resolve().parent
INSTALLER_PATH = "eip_arbiter_cli/eip-agent.sh"
"""The installer's path, relative to the directory that contains the package."""


def add_installer(target_dir: Path, version: str) -> None:
    """Write the agent's installer into the package under `target_dir`.

    A release and a source distribution already contain the installer. In a Git checkout, this
    function builds the installer from the agent's sources, which requires only Python.
    """
    prebuilt = PROJECT_DIR / "src" / INSTALLER_PATH
    build_script = PROJECT_DIR.parent / "node_agent/packaging/layout.py"
    if prebuilt.exists():
        content = prebuilt.read_bytes()
    elif build_script.exists():
        # Load the agent's build script. Its function `build_installer` returns the file's bytes.
        content = runpy.run_path(str(build_script))["build_installer"](version)
    else:
        raise SystemExit(
            "Cannot find the node_agent directory next to cli. Install from a complete checkout "
            "with pip 21.3 or newer (older versions copy only cli). Run: pip install --upgrade pip"
        )
    (target_dir / INSTALLER_PATH).parent.mkdir(parents=True, exist_ok=True)
    (target_dir / INSTALLER_PATH).write_bytes(content)


def add_contract(target_dir: Path) -> None:
    """Copy `eip_contract` to `target_dir`, unless this is a source distribution, which has it."""
    if not (PROJECT_DIR / "src/eip_contract").exists():
        source = PROJECT_DIR.parent / "layers/contract/python/eip_contract"
        ignore = shutil.ignore_patterns("__pycache__")
        shutil.copytree(source, target_dir / source.name, ignore=ignore, dirs_exist_ok=True)


class BuildWithInstaller(build_py):
    """The setuptools command that collects the files of the wheel."""

    def run(self) -> None:
        """Build the Python modules, then add the agent's installer and the contract."""
        super().run()
        add_installer(Path(self.build_lib), self.distribution.get_version())
        add_contract(Path(self.build_lib))


class SdistWithInstaller(sdist):
    """The setuptools command that creates the source distribution."""

    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        """Copy the source files to `base_dir`, then add the agent's installer and the contract."""
        super().make_release_tree(base_dir, files)
        add_installer(Path(base_dir, "src"), self.distribution.get_version())
        add_contract(Path(base_dir, "src"))


setup(cmdclass={"build_py": BuildWithInstaller, "sdist": SdistWithInstaller})
