# ruff: noqa: INP001 - this directory is not a Python package
"""The entry point of the zipapp eip-agent.pyz, in which this module is named `__main__.py`."""

import os
import sys
import traceback

# Python reads an archive's index once, but opens the archive again for each import and for the
# source lines of a traceback. After an upgrade has replaced the file, Python would apply the old
# index to the new content. A file descriptor keeps referring to the original file.
sys.path[0] = f"/proc/self/fd/{os.open(sys.path[0], os.O_RDONLY)}"
# Before Python 3.13, the default hook cannot read source lines from an archive.
sys.excepthook = traceback.print_exception

from eip_agent.__main__ import main  # noqa: E402 - this import must use the new path

sys.exit(main())
