"""Lists the files that `Executor(files=...)` offers, and notices when the listing is outdated."""

import os
import stat
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.formats import folder_listing
from econode.formats.file_list import NamedFile
from econode.formats.folder_listing import FOLDER, FolderEntry, Listing
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.store import ScratchStore
from econode.machine.folder_watch import CHANGES, FolderWatch, Overflow
from econode.project.ignoring import IGNORE_FILE, IgnoreRules, load_ignore_rules

_WATCHED_ENTRIES_MIN = 200
"""A smaller folder is listed again for each new call."""
_REUSE_FACTOR = 50
"""A watched listing is reused for at most this many times the time that it took: inotify does not
see what other machines do on a network file system."""


class Listed(NamedTuple):
    """A listing with its executable files, and the stored `files` that hold both."""

    entries: Listing
    executables: frozenset[str] = frozenset()
    files: tuple[NamedFile, ...] = ()


def read_entry(path: str) -> FolderEntry | None:
    """The listing's entry for a path; None unless it is a folder or a file of allowed size."""
    with suppress(OSError):
        return _make_entry(os.stat(path))
    return None


def _make_entry(file_stat: os.stat_result) -> FolderEntry | None:
    if stat.S_ISREG(file_stat.st_mode) and file_stat.st_size <= folder_listing.FILE_BYTES_MAX:
        return FolderEntry(file_stat.st_size, max(0, file_stat.st_mtime_ns), file_stat.st_ctime_ns)
    return FOLDER if stat.S_ISDIR(file_stat.st_mode) else None


class Lister:
    """Keeps the listing of offered files current. Only one thread may use it at a time."""

    def __init__(self, rules: OfferRules, store: ScratchStore) -> None:
        self._rules = rules
        self._store = store
        self._listed = Listed({})
        self._valid_at_s = self._reused_until_s = float("-inf")
        self._watch: FolderWatch | None = None

    def get(self, since_s: float) -> Listed:
        """A listing that was true at the time `since_s`, or later. Raises Error."""
        now_s = time.monotonic()
        if self._valid_at_s < since_s:
            if now_s > self._reused_until_s or self._may_have_changed():
                return self.renew()
            self._valid_at_s = now_s
        return self._listed

    def renew(self) -> Listed:
        """List the files again. Raises Error."""
        began_s = self._reused_until_s = time.monotonic()
        self._start_watching()
        entries, executables, _ = list_offered(self._rules, self._watch_folder)
        previous = self._listed
        if not previous.files or entries != previous.entries or executables != previous.executables:
            files = {folder_listing.LISTING_NAME: folder_listing.encode_listing(entries)}
            if executables:
                files[folder_listing.EXECUTABLES_NAME] = "\n".join(sorted(executables)).encode()
            stored = [self._store.write_temporary(data, name) for name, data in files.items()]
            uploaded = tuple(self._store.upload(file, path)[0] for file, path in stored)
            self._listed = Listed(entries, executables, uploaded)
        self._valid_at_s = began_s
        if len(entries) >= _WATCHED_ENTRIES_MIN:
            self._reused_until_s += _REUSE_FACTOR * (time.monotonic() - began_s)
        return self._listed

    def _start_watching(self) -> None:
        if self._watch is not None:
            self._watch.discard_events()
            return
        with suppress(OSError):  # then each new call gets a new listing
            self._watch = FolderWatch(CHANGES)
            self._close_watch = weakref.finalize(self, self._watch.close)

    def _watch_folder(self, path: str) -> None:
        try:
            if self._watch is not None:
                self._watch.add(path, os.path.join(path, ""))
        except OSError:
            self._close_watch()
            self._watch = None

    def _may_have_changed(self) -> bool:
        if self._watch is None:
            return True
        try:
            paths = self._watch.pop_touched()
        except Overflow:
            return True
        rules = self._rules
        tops = [*map(Path, (*rules.roots, *rules.outputs))]
        return any(
            os.path.relpath(path, rules.folder) in self._listed.entries
            or rules.is_offered(path)
            or path.endswith(IGNORE_FILE)
            or (os.path.isdir(path) and rules.is_output(path))
            or any(top.is_relative_to(path) for top in tops)
            for path in paths
        )


def list_offered(rules: OfferRules, on_folder: Callable[[str], None] = lambda _: None) -> Listed:
    """List the offered files and folders. Raises Error if there are too many."""
    listing: dict[str, FolderEntry] = {}
    executables = set()
    folders = 0
    prefix = os.path.join(rules.folder, "")
    on_folder(rules.folder)
    for path in chain(walk_offered(rules), _walk_outputs(rules)):
        name = path.removeprefix(prefix)
        if name in listing or not folder_listing.is_listable(name):
            continue
        try:
            file_stat = os.stat(path)
        except OSError:
            continue
        if (entry := _make_entry(file_stat)) is None:
            continue
        listing[name] = entry
        if entry == FOLDER:
            folders += 1
            on_folder(path)
        elif file_stat.st_mode & stat.S_IXUSR:
            executables.add(name)
        _check_size(len(listing), folders)
    return Listed(listing, frozenset(executables))


def _check_size(entries: int, folders: int) -> None:
    if entries > folder_listing.ENTRIES_MAX or folders > folder_listing.FOLDERS_MAX:
        raise Error(
            "too-many-files",
            f"`files` and `outputs` hold more than {folder_listing.ENTRIES_MAX} files or"
            f" {folder_listing.FOLDERS_MAX} folders",
            remedy="name only the folders that the calls use",
        )


def walk_offered(rules: OfferRules) -> Iterator[str]:
    """The absolute paths of the offered files and folders, and of the folders above them."""
    for root in rules.roots:
        parents = Path(root).relative_to(rules.folder).parents
        yield from (os.path.join(rules.folder, parent) for parent in reversed(parents))
        waiting = [root]
        while waiting:
            path = waiting.pop()
            yield path
            with suppress(OSError):  # a file, or a folder that has gone
                children = (os.path.join(path, name) for name in os.listdir(path))
                ignore_rules = load_ignore_rules(path)
                waiting += (child for child in children if rules.passes_filter(child, ignore_rules))


def _walk_outputs(rules: OfferRules) -> Iterator[str]:
    """The existing output folders, and the folders above and within them. Compiled code fails to
    write a file unless the sandbox has its folder."""
    for root in rules.outputs:
        parents = Path(root).relative_to(rules.folder).parents
        yield from (os.path.join(rules.folder, parent) for parent in reversed(parents))
        for path, children, _ in os.walk(root):
            children[:] = [
                name
                for name in children
                if rules.passes_filter(os.path.join(path, name), IgnoreRules())
            ]
            yield path
