"""An invalid command line has the exit status that the man page documents."""

import os
import subprocess
import sys

import pytest


@pytest.mark.parametrize("option", ["--no-restore", "--unknown"])
def test_setup_with_an_invalid_option_exits_with_2(option):
    command = [sys.executable, "-m", "eip_agent", "setup", option]
    environment = {"PYTHONPATH": os.pathsep.join(sys.path)}
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert (result.returncode, option in result.stderr) == (2, True)
