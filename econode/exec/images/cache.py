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
from functools import cached_property
from pathlib import Path

import msgspec

from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes
from econode.exec.images.flattening import NO_CONTENT, Flattener
from econode.exec.images.indexes import ImageSettings, choose_image
from econode.exec.images.sources import ImageSource
from econode.exec.images.unpacking import Archive, BadImage, Budget
from econode.machine.cache_folder import find_cache

_FORMAT = 2
_LISTING = "listing"
_KEPT_SECONDS = 7 * 86_400
_DRAFT_SECONDS = 60
_STEPS_MAX = 1_000


class Image(msgspec.Struct, frozen=True):
    """`files` has each entry with the name of its content in the image's folder.

    Those entries are cut into chunks. `block_recipes` has each content's recipe in blocks.
    """

    settings: ImageSettings
    files: list[tuple[ManifestEntry, int]]
    size: int
    block_recipes: list[bytes]


class OpenImage:
    """An image whose `folder` is held. Methods raise OSError."""

    def __init__(self, image: Image, folder: Path) -> None:
        self.settings = image.settings
        self.files = image.files
        self.size = image.size
        self.block_recipes = image.block_recipes
        self.folder = folder
        pairs = (text.partition("=") for text in image.settings.env or ())
        self.variables = {name: value for name, _, value in pairs if name}

    @cached_property
    def _by_path(self) -> dict[bytes, tuple[ManifestEntry, int]]:
        return {file[0].path: file for file in self.files}

    def find(self, path: bytes) -> tuple[ManifestEntry, int] | None:
        """The entry to which a path leads in a container, after all links."""
        waiting = path.split(b"/")[::-1]
        names: list[bytes] = []
        for _ in range(_STEPS_MAX):
            if not waiting:
                return self._by_path.get(b"/".join(names))
            if (name := waiting.pop()) in (b"", b".", b".."):
                names = names[:-1] if name == b".." else names
            elif (found := self._by_path.get(b"/".join((*names, name)))) is None:
                break
            elif found[0].kind is EntryKind.LINK:
                names = [] if found[0].content.startswith(b"/") else names
                waiting += found[0].content.split(b"/")[::-1]
            else:
                names.append(name)
        return None

    def discard(self) -> None:
        """Have the next command read the image again, since its copy here is damaged."""
        (self.folder / _LISTING).unlink(missing_ok=True)

    def has_file(self, path: bytes) -> bool:
        return (found := self.find(path)) is not None and found[0].kind is EntryKind.FILE

    def read_file(self, path: bytes, size_max: int) -> bytes:
        """The beginning of a file; empty if there is none."""
        if (found := self.find(path)) is None or found[1] == NO_CONTENT:
            return b""
        with (self.folder / str(found[1])).open("rb") as file:
            return file.read(size_max)


def flatten(source: ImageSource, machine: str, folder: Path) -> Image:
    """Write the contents of an image's files into an empty folder. Raises BadImage or OSError."""
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        settings, layers = choose_image(source.open(Path(scratch)), source.tag, machine)
        stored_bytes = source.stored_bytes or sum(x.blob.size for x in set(layers))
        budget = Budget(stored_bytes)
        flattener = Flattener(folder, budget)
        for layer in layers:
            with layer.blob.open() as file:
                flattener.add_layer(archive := Archive(file, budget))
            if archive.digest != layer.digest:
                raise BadImage(f"its layer {layer.digest[:19]!r} is damaged")
    files = flattener.finish()
    tree_budget = Budget(stored_bytes)  # hard links multiply a file without adding to a layer
    size = 0
    for entry, _ in files:
        size += (file_bytes := count_bytes(entry.recipe))
        tree_budget.add(file_bytes)
    return Image(settings, files, size, flattener.block_recipes)


def open_image(
    source: ImageSource, machine: str, cleanup: ExitStack, announce: Callable[[], None]
) -> OpenImage:
    """An image whose folder stays until `cleanup`. Raises BadImage or OSError.

    `announce` is called before the layers are read.
    """
    parent = find_cache() / "images"
    parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    family = _digest(source.name, machine)
    folder = parent / f"{family}-{_digest(source.version, _FORMAT)}"
    with suppress(FileNotFoundError, msgspec.DecodeError):
        _hold(folder, cleanup)
        listing = (folder / _LISTING).read_bytes()
        return OpenImage(msgspec.msgpack.decode(listing, type=Image), folder)
    shutil.rmtree(folder, ignore_errors=True)  # its listing is damaged
    _remove_unused(parent, family)
    if (free := shutil.disk_usage(parent).free) < source.least_bytes:
        detail = f"unpacking it takes over {source.least_bytes:,} bytes, and {parent} has {free:,}"
        raise BadImage(detail, "free some space, or name another folder in ECONODE_CACHE")
    announce()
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
    return OpenImage(image, folder)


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
