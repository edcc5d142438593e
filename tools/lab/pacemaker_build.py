"""Build an upstream release of Pacemaker, and run a command on that build. Requires root.

The command runs in a mount namespace whose /usr has the build instead of Debian's Pacemaker, so the
machine's own installation does not change. `tools/install-packages.sh --all` installs the compilers
and the libraries.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import urllib.request
from collections.abc import Sequence
from pathlib import Path

FOLDER = Path("/var/cache/eip-arbiter-pacemaker")  # Each build is reused between runs.
_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
# These are Debian's paths, so the build's files hide those of the installed packages.
_CONFIGURE = (
    "./configure --prefix=/usr --libdir=/usr/lib/{multiarch} --libexecdir=/usr/lib"
    " --sysconfdir=/etc --localstatedir=/var --runstatedir=/run --with-ocfdir=/usr/lib/ocf"
    " --disable-fatal-warnings --disable-static --disable-dependency-tracking CFLAGS=-O0"
)
# The manuals would need many more tools. Each release has only some of these folders.
_BUILD_SCRIPT = """
archive=$1 folder=$2
shift 2
tar --extract --file "$archive" --strip-components 1
./autogen.sh
"$@"
for part in replace include lib daemons tools xml agents extra/resources; do
    [ -d "$part" ] || continue
    make -C "$part" --jobs "$(nproc)"
    make -C "$part" install DESTDIR="$folder"
done
"""
# A whiteout hides each schema, daemon and agent that only the installed version has.
_ENTER_SCRIPT = """
layer=$1 build=$2 shell=$3
shift 3
mount -t tmpfs -o mode=755 tmpfs "$layer"
for file in $(cd /usr && find share/pacemaker lib/pacemaker lib/ocf/resource.d/pacemaker ! -type d)
do
    [ -e "$build/usr/$file" ] || { mkdir -p "$layer/${file%/*}" && mknod "$layer/$file" c 0 0; }
done
mkdir "$layer/bin" "$layer/sbin"
ln -s "$shell" "$layer/bin/sh"
# Debian's crmsh runs `pacemaker-controld version`, which starts the daemon in newer releases.
cat > "$layer/sbin/pacemaker-controld" <<'END'
#!/bin/sh
[ "$1" = version ] || exec /usr/lib/pacemaker/pacemaker-controld "$@"
pacemakerd --version | sed -n '1s/Pacemaker/CRM Version:/p'
END
chmod 755 "$layer/sbin/pacemaker-controld"
for folder in /var/lib/pacemaker /var/log/pacemaker; do mount -t tmpfs tmpfs "$folder"; done
mount -t overlay -o "lowerdir=$layer:$build/usr:/usr" overlay /usr
pacemakerd --features
exec "$@"
"""


def build(archive: str, options: Sequence[str]) -> Path:
    """Build the archive at a path or an HTTPS URL unless that is cached, and return the folder.

    Raises:
        OSError: The archive cannot be read.
        SystemExit: The build failed.
    """
    url = archive if archive.startswith("https://") else Path(archive).resolve().as_uri()
    source, _ = urllib.request.urlretrieve(url)  # noqa: S310 - The scheme is https or file.
    key = Path(source).read_bytes() + repr([_CONFIGURE, _BUILD_SCRIPT, *options]).encode()
    folder = FOLDER / hashlib.sha256(key).hexdigest()[:16]
    if (folder / "complete").exists():
        return folder
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "source").mkdir(parents=True)
    configure = _CONFIGURE.format(multiarch=sysconfig.get_config_var("MULTIARCH")).split()
    print(f"Building {archive}. The log is {folder}/build.log", flush=True)
    with (folder / "build.log").open("w") as log:
        command = ["sh", "-ec", _BUILD_SCRIPT, "sh", source, str(folder), *configure, *options]
        # Debian's Python must come first, because the build's scripts keep its path.
        if subprocess.call(
            command, cwd=folder / "source", env={"PATH": _PATH}, stdout=log, stderr=log, umask=0o022
        ):
            raise SystemExit(f"The build failed. See {log.name}")
    shutil.rmtree(folder / "source")
    (folder / "complete").touch()
    return folder


def main() -> int:
    """Build the release, and return the command's exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m tools.lab.pacemaker_build", description=__doc__
    )
    parser.add_argument("archive", help="the path or the HTTPS URL of the source archive")
    parser.add_argument("command", nargs="+", help="after --, the command to run")
    parser.add_argument(
        "--configure",
        default="",
        metavar="OPTIONS",
        help="more options for Pacemaker's configure, as in --configure=--enable-compat-2.0",
    )
    parser.add_argument("--sh", choices=("dash", "bash"), default="dash", help="the shell /bin/sh")
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("this command requires root")
    try:
        folder = build(arguments.archive, arguments.configure.split())
    except OSError as error:
        parser.error(f"cannot build {arguments.archive}: {error}")
    with tempfile.TemporaryDirectory() as layer:
        enter = ["unshare", "--mount", "sh", "-ec", _ENTER_SCRIPT, "sh", layer, str(folder)]
        return subprocess.call([*enter, arguments.sh, *arguments.command], umask=0o022)


if __name__ == "__main__":
    sys.exit(main())
