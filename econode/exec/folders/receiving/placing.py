"""Writes changes into the project, and keeps the journal from which `undoing` takes them back.

All backups are made and recorded before the first file moves. So an interrupted delivery loses
nothing, and can be repeated or undone.
"""

import os
import shutil
import stat
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from econode.exec.folders.history import EMPTY_TOPIC
from econode.exec.folders.local_tree import LocalTree, fingerprint, is_folder, to_path
from econode.exec.folders.receiving.held import HeldChange
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.machine.syncing import sync_path
from econode.project.file_sets import remove_journal_suffix
from econode.project.filtering import CACHE_NAMES
from econode.project.writing import move_file
from econode.text.wording import Text

EXECUTE_BITS = 0o111


def _read_umask() -> int:
    mask = os.umask(0o077)
    os.umask(mask)
    return mask


UMASK = _read_umask()
"""Read once, at the import: reading it changes it for a moment, for all threads."""


@dataclass
class DeliveryReport:
    """What a delivery, an acceptance or an undo has done. Paths are relative to the root."""

    applied: list[ManifestEntry] = field(default_factory=list)
    replaced: set[bytes] = field(default_factory=set)
    """The applied paths at which the user's own version was replaced."""
    rewritten: list[ManifestEntry] = field(default_factory=list)
    """The files that the run has written with the content which they have here."""
    appended: dict[bytes, list[bytes]] = field(default_factory=dict)
    """The digests of the lines that one run of a sweep has added to a file which it found."""
    held: list[HeldChange] = field(default_factory=list)
    refused: dict[bytes, str] = field(default_factory=dict)
    """Why a change was neither applied nor newly held."""
    remarks: dict[bytes, Text] = field(default_factory=dict)
    """Other ways in which a path differs from what a run at home would leave."""
    discarded: set[bytes] = field(default_factory=set)
    lost: set[bytes] = field(default_factory=set)
    """These two hold the seller's names for temporary files, and for results beyond a limit."""
    outside: dict[bytes, ManifestEntry] = field(default_factory=dict)
    """The files that the run has written outside the project, by their locations there."""
    set_aside: set[bytes] = field(default_factory=set)
    """The outdated programs that were moved to the backups, since their successors are held."""

    def add(self, other: "DeliveryReport") -> None:
        self.applied += other.applied
        self.replaced |= other.replaced
        self.rewritten += other.rewritten
        self.held += other.held
        self.refused |= other.refused
        self.remarks |= other.remarks
        self.discarded |= other.discarded
        self.lost |= other.lost
        self.outside |= other.outside
        self.set_aside |= other.set_aside


class FileStep(NamedTuple):
    """One change to apply, with its file at `source`."""

    entry: ManifestEntry
    source: bytes = b""
    may_execute: bool = True
    is_own_source: bool = False
    """The user's source stays the user's, even after a run has changed it."""
    is_append: bool = False
    """Whether the new file begins with the whole old one."""
    needs_to_be_empty: bool = False
    """Whether it would be held if it had content."""


class Former(msgspec.Struct, array_like=True):
    """A path before a job changed it. `content` is a file's backup, or a link's target."""

    kind: EntryKind
    content: bytes
    delivered: bytes
    """The path's former value in the history's topic `delivered`."""
    written: bytes = b""
    """The fingerprint of what the job has put there."""


def name_placed_topic(job: str, part: str = "") -> str:
    """The history's topic for what Econode has written for a run. A fetch may replace that."""
    return f"job {job} {part} placed"


def name_undo_topic(job: str) -> str:
    """The history's topic for a job's journal, which has a `Former` for each path."""
    return f"job {job} undo"


def name_touched_topic(job: str) -> str:
    """The history's topic for the files that a job has only dated: their old and new times."""
    return f"job {job} touched"


def name_unexecutable_topic(job: str) -> str:
    """The history's topic for the files that a job has delivered without their right to run."""
    return f"job {job} unexecutable"


class ChangeWriter:
    """Applies the changes of one job. The caller has the folder's lock. Methods raise OSError."""

    def __init__(self, tree: LocalTree, job: str, report: DeliveryReport) -> None:
        self._tree = tree
        self._history = tree.project.history
        self._topic = name_undo_topic(job)
        self._unexecutable_topic = name_unexecutable_topic(job)
        self._report = report
        self.placed: dict[bytes, bytes] = {}
        """The fingerprint of each path that has been written."""

    def place(self, steps: Collection[FileStep]) -> None:
        journal = {step.entry.path: self._make_journal_entry(step) for step in steps}
        self._history.put(self._topic, journal | self._back_up_databases(journal))
        results = [step.entry.path for step in steps if not self._stays_users(step)]
        empty = {step.entry.path for step in steps if step.needs_to_be_empty}
        try:
            self.apply(steps)
        finally:
            delivered = {path: self.placed[path] for path in results if path in self.placed}
            came_empty = {path: delivered.pop(path) for path in empty & delivered.keys()}
            self._history.put(EMPTY_TOPIC, came_empty)
            self._history.put("delivered", delivered)

    def _stays_users(self, step: FileStep) -> bool:
        """Whether a path is the user's source code, or a notebook that a run has only executed."""
        path = step.entry.path
        if not path.endswith(b".ipynb"):
            return step.is_own_source
        return self._tree.read_fingerprint(path) not in (b"", self._history.get("delivered", path))

    def _back_up_databases(self, paths: Collection[bytes]) -> dict[bytes, bytes]:
        """Copy the databases of which only a journal changes: opening one will rewrite it."""
        entries = {}
        for path in set(map(remove_journal_suffix, paths)).difference(paths):
            local = self._tree.read(path)
            if (
                local is not None
                and local.kind is EntryKind.FILE
                and self.read_former(path) is None
            ):
                copy = self._tree.project.backups.back_up(
                    to_path(self._tree.locate(path)), stays=True
                )
                delivered = self._history.get("delivered", path) or b""
                former = Former(EntryKind.FILE, bytes(copy), delivered, fingerprint(local))
                entries[path] = msgspec.msgpack.encode(former)
        return entries

    def read_former(self, path: bytes) -> Former | None:
        stored = self._history.get(self._topic, path)
        return msgspec.msgpack.decode(stored, type=Former) if stored else None

    def _make_journal_entry(self, step: FileStep) -> bytes:
        path = step.entry.path
        if step.entry.kind is EntryKind.FILE and self._tree.exists(path):
            sync_path(to_path(step.source))
        # An undo goes back to before the job's first write, unless the user has written since.
        former = self.read_former(path)
        if former is None or former.written != self._tree.read_fingerprint(path):
            former = self.back_up(path)
        elif not step.is_append:
            self.back_up(path)
        former.written = fingerprint(step.entry)
        return msgspec.msgpack.encode(former)

    def back_up(self, path: bytes) -> Former:
        location = self._tree.locate(path)
        if not os.path.lexists(location) or self._tree.is_behind_link(path):
            return Former(EntryKind.DELETED, b"", b"")
        delivered = self._history.get("delivered", path) or b""
        if os.path.islink(location):
            return Former(EntryKind.LINK, os.readlink(location), delivered)
        if os.path.isdir(location):
            return Former(EntryKind.FOLDER, b"", delivered)
        if os.stat(location).st_nlink > 1:
            self._report.remarks[path] = "its other hard links keep the old content"
        return Former(
            EntryKind.FILE, bytes(self._tree.project.backups.back_up(to_path(location))), delivered
        )

    def apply(self, steps: Iterable[FileStep]) -> None:
        """Write changes whose paths have been backed up."""
        for step in sorted(steps, key=_order):
            path = step.entry.path
            # The last check, since an earlier step may have made a link under another spelling.
            if self._tree.is_behind_link(path):
                self._report.refused[path] = "a folder above it is a link here"
            elif step.entry.kind is EntryKind.DELETED and not self._tree.exists(path):
                self.placed[path] = b""
            elif self._tree.is_below_file(path):
                self._report.refused[path] = "a folder above it is a file here"
            elif self._clear(step.entry):
                self._write(step)
                self.placed[path] = fingerprint(step.entry)

    def _clear(self, entry: ManifestEntry) -> bool:
        """Remove what a rename cannot replace. False if a folder must stay."""
        target = self._tree.locate(entry.path)
        if not os.path.lexists(target):
            return True
        if not is_folder(target):
            if entry.kind is not EntryKind.FILE or os.path.islink(target):
                os.unlink(target)
        elif entry.kind is not EntryKind.FOLDER:
            if not CACHE_NAMES.issuperset(os.listdir(target)):
                is_loss = entry.kind is not EntryKind.DELETED
                notes = self._report.refused if is_loss else self._report.remarks
                notes[entry.path] = "the folder stays, since it has other files here"
                return False
            shutil.rmtree(os.fsdecode(target))
        return True

    def _write(self, step: FileStep) -> None:
        entry = step.entry
        target = self._tree.locate(entry.path)
        if entry.kind is EntryKind.FOLDER:
            os.makedirs(target, exist_ok=True)
            return
        if entry.kind is not EntryKind.DELETED and not os.path.isdir(os.path.dirname(target)):
            os.makedirs(os.path.dirname(target))
        if entry.kind is EntryKind.FILE:
            os.chmod(step.source, self._choose_mode(step, target))
            move_file(to_path(step.source), to_path(target))
        elif entry.kind is EntryKind.LINK:
            os.symlink(entry.content, target)
        self._report.applied.append(entry)

    def _choose_mode(self, step: FileStep, target: bytes) -> int:
        mode = (step.entry.mode | stat.S_IRUSR) & ~UMASK
        old_mode = 0
        if os.path.exists(target):
            old_mode = os.stat(target).st_mode
            mode = (old_mode & 0o666) | (mode & EXECUTE_BITS)
        if mode & EXECUTE_BITS and not (step.may_execute or old_mode & EXECUTE_BITS):
            self._report.remarks[step.entry.path] = "it was not made executable; chmod +x does that"
            self._history.put(self._unexecutable_topic, {step.entry.path: fingerprint(step.entry)})
            return mode & ~EXECUTE_BITS
        return mode


def _order(step: FileStep) -> tuple[int, int]:
    """Deletions come first, the deepest first; then the others, the shallowest first."""
    depth = step.entry.path.count(b"/")
    return (0, -depth) if step.entry.kind is EntryKind.DELETED else (1, depth)
