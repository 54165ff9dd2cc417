"""Recognises files that belong together, so that they arrive whole or not at all.

A store is one value in several files, such as a database with its journal or a zarr array. Mixing
two versions of a store corrupts it. A set is a store, a saved model or a tool's hidden folder.
`saved_models` finds the models that have no folder of their own, or no mark listed here. Paths are
relative to the project.
"""

from collections.abc import Callable
from functools import cache
from typing import NamedTuple

JOURNAL_SUFFIXES = (b"-wal", b"-shm", b"-journal", b".wal")
HIDDEN_STORE_FILES = (b".zarray", b".zgroup", b".zattrs", b".zmetadata")
_DATABASE_SUFFIXES = (b".db", b".sqlite", b".sqlite3", b".duckdb", b".gpkg")
_SHAPEFILE_SUFFIXES = (b".shp", b".shx", b".dbf", b".prj")
_STORE_SUFFIXES = (b".zarr", b".n5", b".lance", b".gdb", b".lmdb")
_STORE_MARKS = (b".zarray", b".zgroup", b"zarr.json", b"_delta_log", b"data.mdb", b"CURRENT")
_MODEL_MARKS = (
    *(b"MLmodel", b"saved_model.pb", b"_CHECKPOINT_METADATA", b"adapter_config.json"),
    *(b"trainer_state.json", b"pytorch_model.bin", b"model.safetensors.index.json"),
)


class DataStore(NamedTuple):
    """A folder at `root`, or else the `files` that may lie beside a main file at `root`."""

    root: bytes
    files: tuple[bytes, ...] = ()


class FileSets:
    """Finds the sets of paths. `exists` says whether any version of the project has a path."""

    def __init__(self, exists: Callable[[bytes], bool]) -> None:
        self._exists = exists
        self._find_roots = cache(self._compute_roots)

    def find_store(self, path: bytes, is_folder: bool = False) -> DataStore | None:
        store_root, _ = self._find_roots(path if is_folder else _get_parent(path))
        if store_root:
            return DataStore(store_root)
        if is_folder:
            return None
        if path.endswith(_SHAPEFILE_SUFFIXES):
            files = tuple(path[: -len(b".shp")] + suffix for suffix in _SHAPEFILE_SUFFIXES)
            return DataStore(files[0], files)
        main = remove_journal_suffix(path)
        is_database = main != path or path.endswith(_DATABASE_SUFFIXES)
        if is_database or self._exists(path + b"-wal") or self._exists(path + b"-journal"):
            return DataStore(main, (main, *(main + suffix for suffix in JOURNAL_SUFFIXES)))
        return None

    def find_set_folder(self, path: bytes, is_folder: bool) -> bytes:
        """The outermost folder around a path that is a set; empty if there is none."""
        _, set_root = self._find_roots(path if is_folder else _get_parent(path))
        return set_root

    def _compute_roots(self, folder: bytes) -> tuple[bytes, bytes]:
        """The outermost store and the outermost set, among a folder and those above it."""
        if not folder:
            return b"", b""
        store_root, set_root = self._find_roots(_get_parent(folder))
        if store_root:
            return store_root, set_root
        if folder.endswith(_STORE_SUFFIXES) or self._has_any(folder, _STORE_MARKS):
            return folder, set_root or folder
        is_hidden = folder.rpartition(b"/")[2].startswith(b".")
        if not set_root and (is_hidden or self._has_any(folder, _MODEL_MARKS)):
            return b"", folder
        return b"", set_root

    def _has_any(self, folder: bytes, names: tuple[bytes, ...]) -> bool:
        return any(self._exists(folder + b"/" + name) for name in names)


def remove_journal_suffix(path: bytes) -> bytes:
    """The database to which a journal belongs. Any other path is returned unchanged."""
    for suffix in JOURNAL_SUFFIXES:
        main = path.removesuffix(suffix)
        if main != path and main.rpartition(b"/")[2].strip(b"."):
            return main
    return path


def _get_parent(path: bytes) -> bytes:
    return path.rpartition(b"/")[0]
