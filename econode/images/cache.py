"""Keeps flattened images in the user's cache, so that a later run reads no layer.

Each has a folder with its files' contents and a listing. A command holds a shared lock on the
folders that it uses. Others go when a newer version has come, or after a week without use.
"""

import fcntl
import hashlib
import os
import shutil
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec

from econode.formats.commands.manifest import Entry, count_bytes
from econode.images.flattening import Flattener
from econode.images.indexes import Settings, choose_image
from econode.images.sources import Source
from econode.images.unpacking import Archive, BadImage, Budget
from econode.machine.cache_folder import find_cache

_FORMAT = 1
_LISTING = "listing"
_KEPT_SECONDS = 7 * 86_400
_DRAFT_SECONDS = 60


class Image(msgspec.Struct, frozen=True):
    """`files` has each entry with the name of its content in the image's folder."""

    settings: Settings
    files: list[tuple[Entry, int]]
    size: int


def flatten(source: Source, machine: str, folder: Path) -> Image:
    """Write the contents of an image's files into an empty folder. Raises BadImage or OSError."""
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        settings, layers = choose_image(source.open(Path(scratch)), source.tag, machine)
        stored_bytes = source.stored_bytes or sum(x.path.stat().st_size for x in set(layers))
        budget = Budget(stored_bytes)
        flattener = Flattener(folder, budget)
        for layer in layers:
            with layer.path.open("rb") as file:
                flattener.add_layer(archive := Archive(file, budget))
            if archive.digest != layer.digest:
                raise BadImage(f"its layer {layer.digest[:19]!r} is damaged")
    files = flattener.finish()
    tree_budget = Budget(stored_bytes)  # hard links multiply a file without adding to a layer
    size = 0
    for entry, _ in files:
        size += (file_bytes := count_bytes(entry.recipe))
        tree_budget.add(file_bytes)
    return Image(settings, files, size)


def open_image(
    source: Source, machine: str, cleanup: ExitStack, announce: Callable[[], None]
) -> tuple[Image, Path]:
    """An image and its folder, which stays until `cleanup`. Raises BadImage or OSError.

    `announce` is called before the layers are read.
    """
    parent = find_cache() / "images"
    parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    family = _digest(source.name, machine)
    folder = parent / f"{family}-{_digest(source.version, _FORMAT)}"
    with suppress(FileNotFoundError, msgspec.DecodeError):
        _hold(folder, cleanup)
        return msgspec.msgpack.decode((folder / _LISTING).read_bytes(), type=Image), folder
    announce()
    shutil.rmtree(folder, ignore_errors=True)  # its listing is damaged
    _remove_unused(parent, family)
    draft = Path(tempfile.mkdtemp(prefix="draft-", dir=parent))
    try:
        _hold(draft, cleanup)
        image = flatten(source, machine, draft)
        (draft / _LISTING).write_bytes(msgspec.msgpack.encode(image))
        if not folder.exists():  # else another command has just made the same
            draft.rename(folder)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
    _hold(folder, cleanup)
    return image, folder


def _digest(*parts: object) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:24]


def _hold(folder: Path, cleanup: ExitStack) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    cleanup.callback(os.close, descriptor)
    fcntl.flock(descriptor, fcntl.LOCK_SH)
    os.utime(descriptor)


def _remove_unused(parent: Path, family: str) -> None:
    """Remove a family's earlier versions, the drafts of killed commands, and all that is old."""
    for folder in parent.iterdir():
        kept_s = {family: -1, "draft": _DRAFT_SECONDS}.get(folder.name.split("-")[0], _KEPT_SECONDS)
        with suppress(OSError), ExitStack() as cleanup:  # a command uses it, or has removed it
            if time.time() - folder.stat().st_mtime > kept_s:
                cleanup.callback(os.close, descriptor := os.open(folder, os.O_RDONLY))
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                (folder / _LISTING).unlink(missing_ok=True)  # first, so that no half is ever used
                shutil.rmtree(folder)
