"""Makes private, writable layers over shared environments.

The launcher mounts each as an overlay, so bubblewrap needs no option for it. The kernel copies a
file into the layer before it changes it, and never writes to the environment.
"""

import os
import subprocess
import sys
from pathlib import Path

import trio

from node.sandbox.containers import launcher
from node.sandbox.containers.mount_points import chown_to_container
from node.sandbox.containers.spec import Mount, OverlayLayer, get_container_uid_gid

_BYTECODE = "__pycache__"
_TRIAL_ATTRIBUTE = "user.econode"


def make_layer(mount: Mount, folder: Path, is_compiling: bool) -> OverlayLayer:
    """Make a layer over `mount` in the new `folder`. Call it in a thread of trio. Raises OSError.

    `is_compiling` says whether the node may still add bytecode to the environment.
    """
    _try_mount(mount.source, folder / "trial")
    layer = OverlayLayer(mount, *make_folders(folder))
    if is_compiling or get_container_uid_gid():
        _mirror_folders(mount.source, layer.upper, is_compiling)
    return layer


def make_folders(top: Path) -> tuple[Path, Path, Path]:
    """The upper, the work and the merged folder of a new overlay."""
    upper, work, merged = (top.resolve() / name for name in ("upper", "work", "merged"))
    for path in (upper, work, merged):
        path.mkdir(parents=True)
    upper.chmod(0o755)
    chown_to_container(upper)
    return upper, work, merged


def _try_mount(lower: Path, top: Path) -> None:
    """Raise OSError unless a layer can be mounted. A layer's folders serve for only one mount."""
    upper, work, merged = make_folders(top)
    if sys.platform == "linux":  # without attributes, an overlay mounts but cannot replace folders
        os.setxattr(upper, _TRIAL_ATTRIBUTE, b"")
    paths = map(str, (lower, upper, work, merged))
    command = [sys.executable, "-IS", launcher.__file__, launcher.TRY_LAYER, *paths]
    trial = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if trial.returncode:
        cause = trial.stderr.strip().rpartition(": ")[2]  # the rest names the seller's paths
        raise OSError(0, f"it cannot mount an overlay: {cause}")


def _mirror_folders(lower: Path, upper: Path, is_compiling: bool) -> None:
    """Repeat the folders of `lower` in `upper`, without files. It follows no link.

    An overlay shows a folder with its upper owner. So the user of a root node's container can add,
    replace and delete files in it, although the environment belongs to root. Folders for bytecode
    are made in advance: one that appeared later would be root's, or be listed but not found.
    """
    owner = get_container_uid_gid()
    pending = [(str(lower), str(upper))]
    while pending:
        trio.from_thread.check_cancelled()
        source, target = pending.pop()
        with os.scandir(source) as listing:
            is_folder = {entry.name: entry.is_dir(follow_symlinks=False) for entry in listing}
        names = [name for name in is_folder if is_folder[name]]
        pending += [(f"{source}/{name}", f"{target}/{name}") for name in names]
        lacks_bytecode = is_compiling and _BYTECODE not in is_folder
        if lacks_bytecode and any(name.endswith(".py") for name in is_folder):
            names.append(_BYTECODE)
        for name in names:
            os.mkdir(path := f"{target}/{name}", 0o755)
            if owner:
                os.chown(path, *owner)
