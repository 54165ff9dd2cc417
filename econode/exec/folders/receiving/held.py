"""Keeps the changes that may not arrive yet. Files wait in `econode-results`, below their job.

A held change counts in later runs of the same token at the seller that made it, until it lapses. A
lapsed change can still be accepted. Callers that change anything hold the folder's lock.
"""

import hashlib
import os
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from econode.exec.folders.local_tree import LocalTree, to_path
from econode.exec.folders.project import Project
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project.file_kinds import Classifier, FileKind, has_source_suffix
from econode.project.file_sets import DataStore
from econode.project.filtering import RESULTS_FOLDER
from econode.project.policy import HoldReason
from econode.project.writing import move_file

INERT_SUFFIX = b".untrusted"
_TOPIC = "held"
_MARKER = b".other-changes"
"""Stands for a job's held folders, links and deletions, so that they go with the job's folder."""
_NAME_BYTES = 255
_NAMED_BY_0_4 = 5


class HeldChange(msgspec.Struct, kw_only=True):
    """One held change. Paths are relative to the project's root."""

    entry: ManifestEntry
    reason: HoldReason
    run: str = ""
    """The job that made the change, and for `--each` a slash and the input's number."""
    runs: list[str] = []
    """The latest runs that made the change or started from it."""
    seller: str = ""
    token: str | None = None
    """The id of the job's access token; empty for the owner. None if release 0.5.0 held it."""
    held_ns: int = 0
    location: bytes = b""
    stamp: tuple[int, int] = (0, 0)
    """The size and the time of the waiting file."""
    sent: bytes = b""
    """The fingerprint of this machine's version as sellers get it: empty if that is withheld."""
    local: bytes = b""
    """The fingerprint of this machine's version when the change was held."""
    anchor: bytes = b""
    """The nearest folder that existed then. Deleting that folder deletes the result, too."""
    set_root: bytes = b""
    store: DataStore | None = None
    store_rest: bytes = b""
    """A digest of the files that belong to the run's version of the store, but are not held."""
    is_own_source: bool = False
    counts: bool = False
    is_named: bool = False
    """Whether the user has been shown the change."""
    is_unconfirmed: bool = False
    """Whether a check has failed to confirm its run. The user must name that run to accept it."""
    is_unfinished: bool = False
    """Whether its command was stopped or still ran, so that the file may be cut short."""
    is_bound: bool = False
    """Whether it is a build's state that works only at its seller. Only its name accepts it."""
    is_replaced_by_edit: bool = False
    """Whether its workspace has taken the user's version instead."""
    is_undone: bool = False
    """Whether the user has taken its job back, so that no later job expects it."""

    @property
    def key(self) -> bytes:
        return self.entry.path + b"\0" + self.run.encode()

    @property
    def unit(self) -> tuple[str, bytes]:
        """Identifies the changes that are applied together or not at all."""
        return self.runs[-1], self.set_root or self.entry.path


class HeldResults:
    """The held changes of one project. Methods raise OSError or Problem."""

    def __init__(self, project: Project) -> None:
        self._project = project
        self._history = project.history
        self._tree = LocalTree(project, {})

    def list_all(self) -> list[HeldChange]:
        self._migrate()
        return _decode(self._history.read(_TOPIC).values())

    def list_at(self, path: bytes) -> list[HeldChange]:
        return _decode(self._history.read_prefixed(_TOPIC, path + b"\0"))

    def is_own(self, held: HeldChange) -> bool:
        """Whether a change is of the acting token. Another's could run with this one's rights."""
        return (held.token or "") == self._history.token

    def complete_tokens(self, find_token: Callable[[str], str]) -> None:
        """Give earlier releases' records the token of their job. Takes the folder's lock."""
        jobs = {get_job(held.run) for held in self.list_all() if held.token is None}
        if not (tokens := {job: find_token(job) for job in jobs}):
            return
        with self._history.lock_folder():
            records = [held for held in self.list_all() if get_job(held.run) in tokens]
            self.save(replace(held, token=tokens[get_job(held.run)]) for held in records)

    def save(self, records: Iterable[HeldChange]) -> None:
        self._history.put(_TOPIC, {held.key: msgspec.msgpack.encode(held) for held in records})

    def locate(self, held: HeldChange) -> bytes:
        return self._tree.locate(held.location)

    def exists(self, held: HeldChange) -> bool:
        return os.path.isfile(self.locate(held))

    def is_intact(self, held: HeldChange) -> bool:
        if not self.exists(held):
            return False
        return held.entry.kind is not EntryKind.FILE or self._read_stamp(held) == held.stamp

    def _read_stamp(self, held: HeldChange) -> tuple[int, int]:
        status = os.lstat(self.locate(held))
        return status.st_size, status.st_mtime_ns

    def take(self, held: HeldChange, source: bytes, is_inert: bool) -> None:
        """Move a change's downloaded file into the results folder, and note where it is."""
        if held.entry.kind is EntryKind.FILE:
            held.location = self.put_file(held.run, held.entry.path, source, is_inert)
            held.stamp = self._read_stamp(held)
        else:
            held.location = self._make_run_folder(held.run) + _MARKER
            to_path(self.locate(held)).touch()

    def put_file(self, run: str, path: bytes, source: bytes, is_inert: bool) -> bytes:
        """Move a file below a run's results folder, replacing nothing, and return its path.

        A file that `is_inert` gets an ending, since tools such as pytest search all folders.
        """
        folder = self._make_run_folder(run)
        suffix = INERT_SUFFIX if is_inert else b""
        location = folder + path + suffix
        is_too_long = len(os.path.basename(location)) > _NAME_BYTES
        is_taken = path.startswith(_MARKER) or self._tree.exists(location)
        if (
            is_too_long
            or is_taken
            or self._tree.is_obstructed(ManifestEntry(location, EntryKind.FILE), ())
        ):
            tag = hashlib.sha256(path + source).hexdigest()[:12].encode()
            name = os.fsencode(os.fsdecode(os.path.basename(path))[-50:])
            location = folder + tag + b"-" + name + suffix
        os.makedirs(os.path.dirname(self._tree.locate(location)), exist_ok=True)
        move_file(to_path(source), to_path(self._tree.locate(location)))
        return location

    def replace_file(self, run: str, path: bytes, source: bytes) -> bytes:
        """Like `put_file`, for a file of which only the latest version matters."""
        location = self._make_run_folder(run) + path
        if not self._tree.is_behind_link(location):
            to_path(self._tree.locate(location)).unlink(missing_ok=True)
        return self.put_file(run, path, source, is_inert=False)

    def _make_run_folder(self, run: str) -> bytes:
        folder = os.fsencode(f"{RESULTS_FOLDER}/{run}/")
        if self._tree.is_behind_link(folder):
            raise OSError(0, f"{RESULTS_FOLDER} holds a link where a folder is needed")
        os.makedirs(self._tree.locate(folder), exist_ok=True)
        return folder

    def drop(self, records: Collection[HeldChange]) -> None:
        """Forget changes whose files have been moved away, and remove the emptied folders."""
        self._history.forget(_TOPIC, [held.key for held in records])
        if markers := {held.location for held in records if held.entry.kind is not EntryKind.FILE}:
            for marker in markers - {held.location for held in self.list_all()}:
                to_path(self._tree.locate(marker)).unlink(missing_ok=True)
        folders = {parent for held in records for parent in list_parents(held.location)}
        for folder in sorted(folders, reverse=True):
            with suppress(OSError):  # it is not empty
                os.rmdir(self._tree.locate(folder))

    def _migrate(self) -> None:
        """Take over what release 0.4.0 has set aside. It did not record the seller."""
        for topic in self._history.list_topics("job * aside"):
            job = topic.split()[1]
            stored = self._history.read(topic)
            records = [self._convert(location, data) for location, data in stored.items()]
            for held in records:
                held.is_named |= len(records) <= _NAMED_BY_0_4
            had_files = any(held.entry.kind is EntryKind.FILE for held in records)
            is_deleted = had_files and not self._tree.exists(f"{RESULTS_FOLDER}/{job}".encode())
            if not is_deleted:
                for held in records:
                    if held.entry.kind is not EntryKind.FILE:
                        self.take(held, b"", is_inert=False)
                self.save(records)
            self._history.forget(topic)

    def _convert(self, location: bytes, data: bytes) -> HeldChange:
        entry = msgspec.msgpack.decode(data, type=ManifestEntry)
        run = os.fsdecode(b"/".join(location.split(b"/")[1 : -1 - entry.path.count(b"/")]))
        local = self._tree.read_fingerprint(entry.path)
        held = HeldChange(
            entry=entry, reason=HoldReason.OPAQUE, run=run, runs=[run], location=location
        )
        held.sent = held.local = local
        held.counts = True
        name = os.fsdecode(entry.path)
        kind = Classifier(self._project.folder).classify(name, None)
        is_users = local not in (b"", self._history.get("delivered", entry.path))
        if kind is FileKind.CODE or has_source_suffix(name):
            held.is_own_source = is_users
            held.reason = HoldReason.OWN_SOURCE if is_users else HoldReason.CODE
        elif is_users:  # the record does not say whether the run had seen this version
            held.reason = HoldReason.CHANGED
            held.is_named = True
        if self.exists(held):
            held.stamp = self._read_stamp(held)
        return held


def get_job(run: str) -> str:
    return run.partition("/")[0]


def group_by_unit(records: Iterable[HeldChange]) -> list[list[HeldChange]]:
    units: dict[tuple[str, bytes], list[HeldChange]] = {}
    for held in records:
        units.setdefault(held.unit, []).append(held)
    return list(units.values())


def _decode(values: Iterable[bytes]) -> list[HeldChange]:
    return [msgspec.msgpack.decode(value, type=HeldChange) for value in values]


def list_paths(records: Collection[HeldChange]) -> set[bytes]:
    """The paths of held changes, without the folders that their files imply."""
    paths = {held.entry.path for held in records}
    files = {
        held.entry.path for held in records if held.entry.kind in (EntryKind.FILE, EntryKind.LINK)
    }
    return files | (paths - {parent for path in paths for parent in list_parents(path)})
