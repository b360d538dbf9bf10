"""Directories that stand for machines with Stator's package."""

import os
import pathlib
import shutil

from conftest import ROOT

# Runs the unit's command with the unit's settings. Absolute paths begin at the current directory.
SYSTEMCTL = """
case "$*" in
    'start stator-storage-node' | 'enable --now stator-storage-node')
        set -a
        eval "$(sed "s|=/|=$PWD/|" etc/stator/storage-node.env)"
        storage-node serve >>log 2>&1 </dev/null &
        echo $! >pid ;;
    'stop stator-storage-node' | 'disable --now stator-storage-node')
        kill "$(cat pid)" && while kill -0 "$(cat pid)" 2>/dev/null; do sleep 0.1; done ;;
    *) exit 2 ;;
esac
"""

# The group `stator`. Only root can give files to a group that is not its own.
GROUP = 4711 if os.geteuid() == 0 else os.getegid()


def with_package(root: pathlib.Path) -> pathlib.Path:
    """Returns the machine's /etc/stator."""
    shutil.copytree(ROOT / "tools/packaging/etc", root / "etc/stator")
    (root / "etc/group").write_text(f"stator:x:{GROUP}:\n")
    return root / "etc/stator"
