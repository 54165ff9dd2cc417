"""Adds the files offered by `Executor(files=...)` to calls that are sent to sellers.

A call is one run of the user's function. It gets a listing of all offered files, but only the
content of those whose paths occur in its code or arguments. If it opens another listed file on the
seller, that is a miss: the seller suspends or returns the call, and it is sent again with that
file's content. A file is read only when a call is sent.
"""

import os
import threading
from bisect import bisect
from collections.abc import Collection, Iterable

from econode.formats.file_list import FILES_MAX, decode_with_files, encode_with_files
from econode.formats.folder_listing import FOLDER, FolderEntry, Listing
from econode.functions.calls import FunctionCall
from econode.functions.capture.offer_contents import SMALL_BYTES, ContentUploader, Group
from econode.functions.capture.offer_listing import Listed, Lister, read_entry
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.store import ScratchStore
from econode.project.environment_secrets import Secrets

MISSES_MAX, MISSES_REMOTE_ONLY_MAX = 6, 64
"""The most times that a call begins again for files: if this machine can run it, and if not."""
_COMMON_MAX = 32
_WHOLE_FILES_MAX, _WHOLE_BYTES_MAX = 500, 8 << 20
"""A trusted seller gets a folder of up to this size whole, once a function has missed a file."""
_MISSES_BEFORE_READING_AHEAD = 4
_READ_AHEAD_DOUBLINGS_MAX = 20


class FileSupplier:
    """Supplies calls with files. `variables` names the environment variables that may be sent."""

    def __init__(
        self, rules: OfferRules, store: ScratchStore, variables: Collection[str] = ()
    ) -> None:
        self.rules = rules
        self._variables = variables
        self._store = store
        self._lister = Lister(rules, store)
        self._contents = ContentUploader(rules, store)
        self._whole_folder: Group | None = None
        self._lock = threading.Lock()

    def needs_no_io(self, call: FunctionCall) -> bool:
        """Whether `supply` reads and uploads nothing for this call."""
        return not (self.rules.roots or any(map(self._store.needs_upload, call.paths)))

    def supply(self, call: FunctionCall) -> None:
        """Upload a call's files, and put the current lock and the offered files into its input.

        Raises Error.
        """
        reads = call.reads
        files, body = decode_with_files(reads.bare)
        if not reads.is_uploaded:
            uploaded = dict(self._store.upload(file, call.paths[file]) for file in files)
            files = list(uploaded)
            body = self._store.rewrite_references(body)
            call.paths = {**call.paths, **uploaded}
        if call.program.packages is not None:
            reads.lock = call.program.packages.prepare()
            files[0] = self._store.upload(reads.lock.file, reads.lock.path)[0]
        call.data = reads.bare = encode_with_files(files, body)
        reads.is_uploaded = True
        if (self.rules.roots or self.rules.outputs) and call.context.folder == self.rules.folder:
            with self._lock:
                reads.listed = self._lister.get(reads.submitted_s)
                self._supply_files(call)

    def supply_awaited(self, call: FunctionCall, name: str) -> bool:
        """Add the file for which a call is suspended. Returns whether it could. Raises Error."""
        reads = call.reads
        with self._lock:
            if reads.listing.get(name, FOLDER) == FOLDER:
                return False
            _record_missed(call, {name} - reads.missed)
            self._supply_files(call)
            return name in reads.sent

    def _supply_files(self, call: FunctionCall) -> None:
        reads = call.reads
        program = call.program
        names = [*sorted(reads.missed), *reads.named, *program.common, *program.read_twice]
        if not self._is_current(_select_files(reads.listing, names).items()):
            reads.listed = self._lister.renew()
        files, body = decode_with_files(reads.bare)
        files += reads.listed.files
        if (free_slots := FILES_MAX - len(files)) < 1:  # `Executor.share` has used up the limit
            reads.listed = Listed({})
            return
        wanted = self._select_sendable(call, names)
        groups = self._contents.group(wanted, free_slots)
        files += map(self._contents.upload, groups)
        reads.sent = frozenset(name for group in groups for name, _ in group)
        call.data = encode_with_files(files, body)

    def _is_current(self, files: Iterable[tuple[str, FolderEntry]]) -> bool:
        return all(
            read_entry(os.path.join(self.rules.folder, name)) == entry for name, entry in files
        )

    def _select_sendable(self, call: FunctionCall, names: Iterable[str]) -> dict[str, FolderEntry]:
        if not (files := _select_files(call.reads.listing, names)):
            return {}
        secrets = Secrets(call.context.variables, self._variables)
        return dict(
            version for version in files.items() if self._contents.may_send(version, secrets)
        )

    def make_input(self, call: FunctionCall, seller: str) -> bytes:
        """A supplied call's input. For a trusted seller it also has files that the call may open
        next, which saves round trips. Raises Error."""
        program = call.program
        if not program.missed or seller not in self.rules.trusted:
            return call.data
        with self._lock:
            files, body = decode_with_files(call.data)
            if len(files) == FILES_MAX:
                return call.data
            if whole := self._find_whole_folder(call):
                groups = [whole]
            else:
                groups = self._contents.group(self._read_ahead(call), FILES_MAX - len(files))
            call.reads.sent |= {name for group in groups for name, _ in group}
            files += [file for file in map(self._contents.upload, groups) if file not in files]
        return encode_with_files(files, body)

    def _find_whole_folder(self, call: FunctionCall) -> Group | None:
        """All files of a small folder as they were at first, unless any has changed since."""
        listing = call.reads.listing
        if self._whole_folder is None:
            size = sum(entry.size for entry in listing.values())
            is_small = len(listing) <= _WHOLE_FILES_MAX and size <= _WHOLE_BYTES_MAX
            self._whole_folder = frozenset(
                self._select_sendable(call, listing if is_small else ()).items()
            )
        is_listed = all(listing.get(name) == entry for name, entry in self._whole_folder)
        if is_listed and self._is_current(self._whole_folder):
            return self._whole_folder
        return None

    def _read_ahead(self, call: FunctionCall) -> dict[str, FolderEntry]:
        """Small files near those that a call has missed: twice as many after each miss."""
        reads = call.reads
        if len(reads.missed) < _MISSES_BEFORE_READING_AHEAD:
            return {}
        folders = set(map(os.path.dirname, reads.missed))
        siblings = sorted(
            name
            for name, entry in reads.listing.items()
            if entry.size <= SMALL_BYTES and os.path.dirname(name) in folders
        )
        start = bisect(siblings, min(reads.missed))
        count = 2 ** min(len(reads.missed), _READ_AHEAD_DOUBLINGS_MAX)
        ahead = [*siblings[start:], *siblings[:start]][:count]
        files = self._select_sendable(call, ahead)
        return dict(version for version in files.items() if self._is_current([version]))


def _select_files(listing: Listing, names: Iterable[str]) -> dict[str, FolderEntry]:
    return {name: listing[name] for name in names if listing.get(name, FOLDER) != FOLDER}


def _record_missed(call: FunctionCall, names: Collection[str]) -> None:
    program = call.program
    call.reads.missed = call.reads.missed.union(names)
    repeated = sorted(program.missed.intersection(names).difference(program.common))
    program.common = (*program.common, *repeated)[:_COMMON_MAX]
    if len(program.missed) < _COMMON_MAX:
        program.first_missed = (*program.first_missed, *names)
    program.missed.update(names)


def note_read(call: FunctionCall, names: Collection[str]) -> None:
    """Record the offered files that a call has read. Further calls get those of the last two."""
    program = call.program
    program.read_twice = program.read_last.intersection(names)
    program.read_last = frozenset(names)


def handle_missing_files(call: FunctionCall, names: Collection[str], seller: str) -> str:
    """Record the files that a call opened on a seller without having their content.

    Returns an empty string if the call should be sent again with those files, and otherwise the
    reason why another attempt would fail too.
    """
    reads = call.reads
    program = call.program
    known = set(_select_files(reads.listing, names))
    new = known - reads.missed
    reads.misses += 1
    _record_missed(call, new)
    if new:
        if reads.misses > (MISSES_MAX if program.runs_here else MISSES_REMOTE_ONLY_MAX):
            return "opens too many files one by one; pass their paths as arguments"
        return ""
    if not known or len(decode_with_files(call.data)[0]) == FILES_MAX:
        return "reads more files in one call than a partner can take"
    if known <= reads.sent:
        return (
            f"reads {min(known)!r}, which worker {seller} was sent but has not unpacked; its owner"
            " must upgrade Econode"
        )
    return (
        f"reads {min(known)!r}, which holds a key or cannot be read; to send it, name it in `files`"
    )
