"""The folders that a command can write to outside its project, and what it has left in them.

They are its home directory, the temporary folders, and the folders above the project. They are read
only once the container has ended, and no link in them is followed.
"""

import os
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path, PurePosixPath

from econode.exec.folders import chunking
from econode.exec.formats import manifest
from econode.exec.formats.container_paths import HOME, find_mount_obstacle
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.messages import (
    LEFTOVER_BYTES_MAX,
    LEFTOVER_FILES_MAX,
    LEFTOVER_NAMES_MAX,
    Leftovers,
)
from econode.project.filtering import CACHE_NAMES
from node.exec.folders.chunk_store import ChunkStore
from node.sandbox.containers.spec import Mount

_TEMPORARY = {"tmp": "/tmp", "var": "/var/tmp"}
_SYSTEM_PARENTS = ("/var", "/var/lib", "/var/cache", *_TEMPORARY.values())
_TOOLS_CACHES = CACHE_NAMES | {
    *(b".cache", b".config", b".conda", b".cupy", b".ipython", b".java", b".jupyter", b".keras"),
    *(b".matplotlib", b".npm", b".nv", b".pytensor", b".python_history", b".triton"),
    *(b".cargo", b".rustup", b"go"),
}
_TOOLS_TEMPORARY = (b"hsperfdata_", b"pytest-of-", b"torchinductor_", b"ompi.", b"pymp-", b"dvc")
_NAME_BYTES = 300
_ABOVE_NOTE = "above.path"


def _list_targets(project: bytes, is_taken: Callable[[str], bool]) -> dict[str, str]:
    """The container's path for each subfolder."""
    path = os.fsdecode(project)
    targets = {"home": HOME, **_TEMPORARY}
    for parent in map(str, PurePosixPath(path).parents):  # the outermost usable one wins
        if not (parent in _SYSTEM_PARENTS or find_mount_obstacle(parent) or is_taken(parent)):
            targets["above"] = parent
    return {name: target for name, target in targets.items() if target != path}


def create_surroundings(
    folder: Path, project: bytes, is_taken: Callable[[str], bool] = lambda _: False
) -> list[Mount]:
    """Make the empty folders below `folder`, and return their mounts. Raises OSError.

    A folder above the project that `is_taken`, as by an image's files, is not covered.
    """
    targets = _list_targets(project, is_taken)
    mounts = [Mount(folder / name, target) for name, target in targets.items()]
    for mount in mounts:
        mount.source.mkdir(parents=True)
    (folder / _ABOVE_NOTE).write_bytes(os.fsencode(targets.get("above", "")))
    return mounts


def _read_targets(folder: Path, project: bytes) -> dict[str, str]:
    if not (folder / _ABOVE_NOTE).exists():  # release 0.6.0 has made the folders
        return _list_targets(project, lambda _: False)
    above = os.fsdecode((folder / _ABOVE_NOTE).read_bytes())
    return _list_targets(project, lambda parent: parent != above)


def collect_leftovers(folder: Path, project: bytes, store: ChunkStore) -> Leftovers:
    """Store the files that may be results, and name the others. Raises OSError."""
    collector = _Collector(store)
    places = []
    for name, target in _read_targets(folder, project).items():
        top = os.fsencode(folder / name)
        shown = b"~" if target == HOME else os.fsencode(target)
        os.chmod(top, 0o700)
        names = set(os.listdir(top)) - _TOOLS_CACHES
        places += [(x.startswith(b"."), name, top + b"/" + x, shown + b"/" + x) for x in names]
    with store.suspend_eviction():
        for is_hidden, name, location, shown in sorted(places):  # hidden state comes last
            if name in _TEMPORARY:
                collector.name_temporary(location, shown)
            elif not collector.take(location, shown):
                names_list = collector.discarded if is_hidden else collector.lost
                names_list.append(shown[:_NAME_BYTES])
        return collector.finish()


class _Collector:
    def __init__(self, store: ChunkStore) -> None:
        self._store = store
        self._entries: dict[bytes, ManifestEntry] = {}
        self._bytes_left = LEFTOVER_BYTES_MAX
        self.discarded: list[bytes] = []
        self.lost: list[bytes] = []

    def name_temporary(self, location: bytes, shown: bytes) -> None:
        if not os.path.basename(location).startswith(_TOOLS_TEMPORARY):
            files = list(islice(_walk_files(location), 2))
            if len(files) == 1:
                shown += files[0].removeprefix(location)
            if files:
                self.discarded.append(shown[:_NAME_BYTES])

    def take(self, location: bytes, shown: bytes) -> bool:
        """Store the files at or below a location, as far as the limits allow. True if all fit."""
        top = b"HOME" + shown[1:] if shown.startswith(b"~") else shown[1:]
        is_whole = True
        for file in _walk_files(location):
            if len(self._entries) >= LEFTOVER_FILES_MAX:
                return False
            path = top + file.removeprefix(location)
            status = os.lstat(file)
            if status.st_size > self._bytes_left or not manifest.is_valid_path(path):
                is_whole = False
                continue
            self._bytes_left -= status.st_size
            modified_ns = min(max(0, status.st_mtime_ns), (1 << 63) - 1)
            recipe = self._store_file(file, status.st_size)
            self._entries[path] = ManifestEntry(path, EntryKind.FILE, recipe, 0o644, modified_ns)
        return is_whole

    def _store_file(self, location: bytes, size: int) -> bytes:
        os.chmod(location, 0o600)
        keys = []
        with open(os.open(location, chunking.READ_FLAGS), "rb") as file:
            chunks = chunking.cut_file(file.fileno(), size)
            while batch := [(manifest.make_key(chunk), chunk) for chunk in islice(chunks, 64)]:
                keys += [key for key, _ in batch]
                self._store.put(dict(batch))
        return b"".join(keys)

    def finish(self) -> Leftovers:
        recipe, chunks = chunking.cut_bytes(manifest.encode_manifest(self._entries.values()))
        if recipe:
            self._store.put(chunks)
            self._store.note_use(recipe)
            self._store.sync()
        return Leftovers(recipe, _abridge(self.discarded), _abridge(self.lost))


def _abridge(names: list[bytes]) -> tuple[bytes, ...]:
    if len(names) <= LEFTOVER_NAMES_MAX:
        return tuple(names)
    shown = names[: LEFTOVER_NAMES_MAX - 1]
    return (*shown, b"%d more" % (len(names) - len(shown)))


def _walk_files(top: bytes) -> Iterator[bytes]:
    waiting = [top]
    while waiting:
        location = waiting.pop()
        if os.path.islink(location):
            continue
        if os.path.isdir(location):
            os.chmod(location, 0o700)
            waiting += [location + b"/" + x for x in os.listdir(location) if x not in _TOOLS_CACHES]
        elif os.path.isfile(location):
            yield location
