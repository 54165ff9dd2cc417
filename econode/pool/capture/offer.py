"""Adds the files offered by `Executor(files=...)` to calls that are sent to sellers.

A call is one run of the user's function. It gets a listing of all offered files, but only the
content of those whose paths occur in its code or arguments. If it opens another listed file on the
seller, that is a miss: the seller returns the call, and it is sent again with that file's content.
A file is read only when a call is sent.
"""

import os
import stat
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path

from econode.errors import Error
from econode.formats import folder_listing
from econode.formats.file_list import FILES_MAX, NamedFile, decode_with_files, encode_with_files
from econode.formats.folder_listing import FOLDER, Entry, Listing, name_content
from econode.pool.calls import Call
from econode.pool.capture.environment_secrets import Secrets, holds_key
from econode.pool.capture.offer_rules import OfferRules
from econode.pool.capture.store import Store

MISSES_MAX = 6
"""The most times that a call is sent again because it missed files, if this machine can run it."""
_SEARCHED_BYTES = 1 << 20


def read_entry(path: str) -> Entry | None:
    """Return the listing's entry for a path; None unless it is a folder or a file of allowed
    size."""
    with suppress(OSError):
        if stat.S_ISDIR((found := os.stat(path)).st_mode):
            return FOLDER
        if stat.S_ISREG(found.st_mode) and found.st_size <= folder_listing.FILE_BYTES_MAX:
            return Entry(found.st_size, max(0, found.st_mtime_ns))
    return None


def list_offered(rules: OfferRules) -> Listing:
    """List the offered files and folders. Raises Error if there are too many."""
    listing, folders = dict[str, Entry](), 0
    for path in chain(walk_offered(rules), _walk_outputs(rules)):
        name = os.path.relpath(path, rules.folder)
        if name not in listing and folder_listing.is_listable(name) and (entry := read_entry(path)):
            listing[name] = entry
            folders += entry == FOLDER
        if len(listing) > folder_listing.ENTRIES_MAX or folders > folder_listing.FOLDERS_MAX:
            raise Error(
                "too-many-files",
                f"`files` and `outputs` hold more than {folder_listing.ENTRIES_MAX} files or"
                f" {folder_listing.FOLDERS_MAX} folders",
                remedy="name only the folders that the calls use",
            )
    return listing


def walk_offered(rules: OfferRules) -> Iterator[str]:
    """The absolute paths of the offered files and folders, and of the folders above them."""
    for root in rules.roots:
        above = Path(root).relative_to(rules.folder).parents
        yield from (os.path.join(rules.folder, each) for each in reversed(above))
        waiting = [root]
        while waiting:
            yield (path := waiting.pop())
            with suppress(OSError):  # a file, or a folder that has gone
                inner = (os.path.join(path, name) for name in os.listdir(path))
                waiting += filter(rules.admits, inner)


def _walk_outputs(rules: OfferRules) -> Iterator[str]:
    """The existing output folders, and the folders above and within them. Compiled code fails to
    write a file unless the sandbox has its folder."""
    for root in rules.outputs:
        above = Path(root).relative_to(rules.folder).parents
        yield from (os.path.join(rules.folder, each) for each in reversed(above))
        for path, inner, _ in os.walk(root):
            inner[:] = [name for name in inner if rules.admits(os.path.join(path, name))]
            yield path


class Offer:
    """Supplies calls with files. `variables` names the environment variables that may be sent."""

    def __init__(self, rules: OfferRules, store: Store, variables: Collection[str] = ()) -> None:
        self.rules, self._variables = rules, variables
        self._store = store
        self._listed: tuple[float, Listing, NamedFile] | None = None
        self._contents: dict[tuple[str, Entry], NamedFile | None] = {}

    def is_quick(self, call: Call) -> bool:
        """Whether `supply` reads and uploads nothing for this call."""
        return not (self.rules.roots or any(map(self._store.needs_upload, call.paths)))

    def supply(self, call: Call) -> None:
        """Upload a call's files, and put the current lock and the offered files into its input.

        Raises Error.
        """
        reads = call.reads
        files, body = decode_with_files(reads.bare)
        if not reads.is_uploaded:
            uploaded = dict(self._store.upload(file, call.paths[file]) for file in files)
            files = list(uploaded)
            body = self._store.translate(body)
            call.paths = {**call.paths, **uploaded}
        if call.program.packages is not None:
            reads.lock = call.program.packages.prepare()
            files[0] = self._store.upload(reads.lock.file, reads.lock.path)[0]
        call.data = reads.bare = encode_with_files(files, body)
        reads.is_uploaded = True
        if (self.rules.roots or self.rules.outputs) and call.context.folder == self.rules.folder:
            self._supply_files(call)

    def _supply_files(self, call: Call) -> None:
        reads = call.reads
        listing, listed = self._list(reads.submitted_s)
        files, body = decode_with_files(reads.bare)
        if len(files) == FILES_MAX:  # files from `Executor.share` have used up the limit
            return
        files.append(listed)
        common = (name for name, count in dict(call.program.missed).items() if count > 1)
        wanted = dict.fromkeys([*sorted(reads.missed), *reads.named, *common])
        sent = []
        for name in (each for each in wanted if listing.get(each, FOLDER) != FOLDER):
            if len(files) < FILES_MAX and (content := self._get_content(name, call)):
                files.append(content)
                sent.append(name)
        reads.listing = listing
        reads.sent = sent
        call.data = encode_with_files(files, body)

    def _list(self, submitted_s: float) -> tuple[Listing, NamedFile]:
        """Return a listing that is newer than `submitted_s`, and the stored file that holds it."""
        if self._listed is None or self._listed[0] < submitted_s:
            now_s, listing = time.monotonic(), list_offered(self.rules)
            data = folder_listing.encode_listing(listing)
            stored = self._store.hold(data, folder_listing.LISTING_NAME)
            self._listed = now_s, listing, self._store.upload(*stored)[0]
        return self._listed[1:]

    def _get_content(self, name: str, call: Call) -> NamedFile | None:
        """Upload an offered file to the buyer's node, and return a reference to it.

        Returns None if it is gone, or contains a secret key.
        """
        path = os.path.join(self.rules.folder, name)
        if (entry := read_entry(path)) is None or not self.rules.covers(path):
            return None
        with suppress(OSError):
            if (name, entry) not in self._contents:
                is_kept = path not in self.rules.roots and self._holds_key(path, call)
                file = (
                    None
                    if is_kept
                    else self._store.put(Path(path))._replace(name=name_content(name))
                )
                self._contents[name, entry] = file
            return self._contents[name, entry]
        return None

    def _holds_key(self, path: str, call: Call) -> bool:
        with open(path, "rb") as file:
            head = file.read(_SEARCHED_BYTES)
        return holds_key(head, Secrets(call.context.variables, self._variables))


def note_missing(call: Call, names: Collection[str]) -> str:
    """Record the files that a call opened on a seller without having their content.

    Returns an empty string if the call should be sent again with those files, and otherwise the
    reason why another attempt would fail too.
    """
    reads = call.reads
    known = [name for name in names if reads.listing.get(name, FOLDER) != FOLDER]
    new = [name for name in known if name not in reads.missed and name not in reads.sent]
    reads.misses += 1
    reads.missed = reads.missed.union(new)
    call.program.missed.update(new)
    is_full = len(decode_with_files(call.data)[0]) == FILES_MAX
    if new and len(reads.missed) < FILES_MAX:
        if reads.misses > MISSES_MAX and call.program.runs_here:
            return f"opens more than {MISSES_MAX} files one by one; pass their paths as arguments"
        return ""
    if new or is_full or not known:
        return f"reads more files in one call than can travel with it ({FILES_MAX - 3})"
    return (
        f"reads {known[0]!r}, which holds a key or cannot be read; to send it, name it in `files`"
    )
