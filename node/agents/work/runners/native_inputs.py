"""Decodes the inputs of buyers' functions, and fetches the files that they name."""

import os
import threading
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.formats.file_list import (
    InvalidFileList,
    NamedFile,
    decode_with_files,
)
from econode.formats.folder_listing import (
    BUNDLE_NAME,
    ENTRIES_MAX,
    EXECUTABLES_NAME,
    FOLDER,
    LISTING_BYTES_MAX,
    LISTING_NAME,
    Listing,
    decode_listing,
    index_bundle,
    is_listable,
    make_content_name,
)
from econode.machine.environments import LOCK_BYTES_MAX, Lock, decode_lock
from econode.machine.folder_layout import DesiredFiles, FileRange
from econode.machine.package_index import MACHINE
from node.agents.work.context import RunContext
from node.native import child

_TURN_FILES_MAX = 256
"""A turn (one call of the sandbox) takes no further inputs once they name more files than this."""
_FETCHES_MAX = 16
_PREFETCH_DELAY_SECONDS = 0.005
_LISTING_LOCK = threading.Lock()
_AHEAD_ITEMS, _AHEAD_FILE_BYTES = 16, 64 << 10
"""How many inputs the prefetch looks ahead, and the largest file that it fetches."""
_NO_EXECUTABLES: frozenset[str] = frozenset()


def reject(code: str, detail: str) -> RunFailed:
    return RunFailed("refused", detail, rejection=code)


def _decode(item: bytes) -> tuple[list[NamedFile], bytes]:
    try:
        files, arguments = decode_with_files(item)
    except InvalidFileList as error:
        raise reject("InvalidFileList", f"the input is not a function's call: {error}") from None
    if len(files) < 2:
        detail = f"expected a lock and a function as the input's first files, got {len(files)}"
        raise reject("InvalidFileList", detail)
    return files, arguments


async def fetch_lock(file: NamedFile, python: str, context: RunContext) -> Lock:
    if file.size > LOCK_BYTES_MAX:
        detail = f"expected a lock of at most {LOCK_BYTES_MAX} bytes, got {file.size}"
        raise reject("InvalidLock", detail)
    try:
        with (await context.fetch(file)).open("rb") as source:
            lock = decode_lock(source.read(LOCK_BYTES_MAX + 1))
    except Error as error:
        raise reject("InvalidLock", str(error)) from None
    if (lock.python, lock.machine) != (python, MACHINE):
        detail = (
            f"expected a lock for Python {python} on {MACHINE}, got one for {lock.python} on"
            f" {lock.machine}; order the version of native that fits the lock"
        )
        raise reject("OtherPlatform", detail)
    return lock


async def prepare_turn(
    items: Sequence[bytes], context: RunContext
) -> tuple[list[NamedFile], list[bytes], dict[NamedFile, Path]]:
    """Collect the leading items that can share one turn, and fetch their files.

    Returns the lock file and function that they share, each item's arguments, and the local paths
    of their files. An item with a listing (a folder of the buyer's files) gets a turn of its own.
    Raises RunFailed if the first item is invalid or its files cannot be fetched.
    """
    code = list[NamedFile]()
    calls = list[bytes]()
    sources = dict[NamedFile, Path]()
    size = 0
    for number, item in enumerate(items):
        size += len(item)
        if calls and (size > child.TURN_BYTES or len(sources) > _TURN_FILES_MAX):
            break
        try:
            files, arguments = _decode(item)
            item_code = files[:2]  # the lock and the function
            data_files = files[2:]
            if calls and (
                item_code != code or _find_by_name(LISTING_NAME, [*data_files, *sources])
            ):
                break
            if new := [file for file in data_files if file not in sources]:
                later = items[number + 1 : number + _AHEAD_ITEMS]
                sources |= await _fetch_together(new, later, context)
        except RunFailed:
            if calls:
                break
            raise
        code = item_code
        calls.append(arguments)
    return code, calls, sources


async def _fetch_together(
    files: list[NamedFile], later: Sequence[bytes], context: RunContext
) -> dict[NamedFile, Path]:
    """Fetch `files`. If that takes a round trip, also fetch the small files of `later` inputs."""
    paths: dict[NamedFile, Path] = {}
    failures: list[RunFailed | OSError] = []
    limiter = trio.CapacityLimiter(_FETCHES_MAX)
    wanted = set(files)

    async def fetch(file: NamedFile) -> None:
        try:
            async with limiter:
                path = await context.fetch(file)
        except (RunFailed, OSError) as failure:
            if file in wanted:
                failures.append(failure)
                nursery.cancel_scope.cancel()
        else:
            paths[file] = path
            if paths.keys() >= wanted:
                prefetch_scope.cancel()

    prefetch_scope = trio.CancelScope()
    async with trio.open_nursery() as nursery:
        for file in wanted:
            nursery.start_soon(fetch, file)
        with prefetch_scope:
            await trio.sleep(_PREFETCH_DELAY_SECONDS)
            for file in _list_small_files(later) - wanted:
                nursery.start_soon(fetch, file)
    if failures:
        raise failures[0]
    return {file: paths[file] for file in files}


def _list_small_files(items: Sequence[bytes]) -> set[NamedFile]:
    small_files: set[NamedFile] = set()
    with suppress(RunFailed):  # that input fails in its own turn
        for item in items:
            (_lock, _function, *data_files), _ = _decode(item)
            small_files.update(file for file in data_files if file.size <= _AHEAD_FILE_BYTES)
    return small_files


def _find_by_name(name: str, files: Iterable[NamedFile]) -> NamedFile | None:
    return next((file for file in files if file.name == name), None)


def _read_bounded(file: NamedFile, path: Path) -> bytes:
    with path.open("rb") as source:
        return source.read(min(file.size, LISTING_BYTES_MAX + 1))


@lru_cache(4)
def _read_listing(file: NamedFile, path: Path) -> tuple[Listing, dict[str, str]]:
    """Read a listing, the index of a buyer's folder. Also returns a map from the name under which
    each file's content travels to that file's path in the folder.
    """
    listing = decode_listing(_read_bounded(file, path))
    return listing, {
        make_content_name(name): name for name, entry in listing.items() if entry != FOLDER
    }


@lru_cache(4)
def _read_executables(file: NamedFile, path: Path) -> frozenset[str]:
    names = _read_bounded(file, path).decode(errors="replace").split("\n", ENTRIES_MAX)
    return frozenset(filter(is_listable, names))


def _read_layout(listing_file: NamedFile, sources: Mapping[NamedFile, Path]) -> DesiredFiles:
    with _LISTING_LOCK:  # else each worker would decode a new listing for itself
        listing, paths = _read_listing(listing_file, sources[listing_file])
    contents: dict[str, FileRange] = {}
    executables = _NO_EXECUTABLES
    for file, path in sources.items():
        if file.name in paths:
            contents[paths[file.name]] = FileRange(path, 0, path.stat().st_size)
        elif file.name == EXECUTABLES_NAME:
            executables = _read_executables(file, path)
        elif file.name == BUNDLE_NAME:
            with path.open("rb") as bundle:
                index = index_bundle(bundle, os.fstat(bundle.fileno()).st_size)
            for name, span in index.items():
                if listing.get(name, FOLDER) != FOLDER:
                    contents[name] = FileRange(path, *span)
    return DesiredFiles(listing, contents, executables)


async def find_layout(sources: Mapping[NamedFile, Path]) -> DesiredFiles | None:
    """The buyer's files that a call is to find in its folder, if any. Raises RunFailed."""
    if (listing_file := _find_by_name(LISTING_NAME, sources)) is None:
        return None
    try:
        return await trio.to_thread.run_sync(_read_layout, listing_file, sources)
    except InvalidFileList as error:
        raise reject("InvalidFileList", f"the input's listing is invalid: {error}") from None
