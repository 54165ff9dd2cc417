"""Decides for all of a run's changes together which of them arrive. It changes no file.

Each change is first checked against this machine's version, and then by `econode.project.policy`.
If one change of a set is held, all are.
"""

import os
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache, cached_property

from econode.exec.folders.baseline import Baseline
from econode.exec.folders.history import EMPTY_TOPIC
from econode.exec.folders.local_tree import (
    UNREADABLE,
    LocalTree,
    digest_files,
    fingerprint,
    fold_case,
    is_member,
    to_path,
)
from econode.exec.folders.receiving.approvals import Approvals, find_place
from econode.exec.folders.receiving.placing import name_undo_topic
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project import file_kinds
from econode.project.build_state import list_bound_state
from econode.project.file_kinds import Classifier, FileKind
from econode.project.file_sets import DataStore, FileSets, remove_journal_suffix
from econode.project.policy import Approval, FileChange, HoldReason, Rights, VersionOrigin, judge
from econode.project.repository import TrackedPaths
from econode.project.saved_models import ModelFinder, name_set


class EmptyFate(Enum):
    """The decision on an empty file or folder that would be held if it had content."""

    ARRIVES = auto()
    DROPPED = auto()


class RunEnd(Enum):
    """How far a run has come when its files are delivered."""

    EXITED = auto()
    """The command has ended by itself, with any exit code."""
    RUNNING = auto()
    STOPPED = auto()
    """Econode or the seller has ended it."""


@dataclass(slots=True)
class Incoming:
    """A change that differs from this machine's `local` version, with its file at `source`.

    `DeliveryJudge` fills in the fields from `kind` on, and the `hold`. One that is already set
    stays.
    """

    entry: ManifestEntry
    source: bytes
    local: ManifestEntry | None
    hold: HoldReason | None = None
    is_append: bool = False
    is_unfinished: bool = False
    kind: FileKind = FileKind.DATA
    origin: VersionOrigin = VersionOrigin.ABSENT
    is_own_source: bool = False
    replaces_result: bool = False
    is_held_if_new: bool = False
    is_bound: bool = False
    may_execute: bool = False
    set_root: bytes = b""
    store: DataStore | None = None
    store_rest: bytes = b""
    empty_fate: EmptyFate | None = None

    @property
    def local_fingerprint(self) -> bytes:
        return UNREADABLE if self.local is None else fingerprint(self.local)


@dataclass(frozen=True)
class DeliveredRun:
    """One run of a `job`, which is named by the start of its id. `--each` has several parts."""

    job: str
    seller: str
    is_trusted: bool
    baseline: Baseline
    part: str = ""
    is_unconfirmed: bool = False
    """Whether a check has failed to confirm the run, so that all its changes are held."""

    @property
    def name(self) -> str:
        return f"{self.job}/{self.part}" if self.part else self.job


class DeliveryJudge:
    """Judges one delivery. `placed` has the fingerprints that earlier fetches of the run wrote.

    Methods raise OSError.
    """

    def __init__(
        self,
        tree: LocalTree,
        run: DeliveredRun,
        changes: Mapping[bytes, ManifestEntry],
        placed: Mapping[bytes, bytes],
    ) -> None:
        self._tree = tree
        self._run = run
        self._baseline = run.baseline
        self._terms = terms = run.baseline.terms
        self._changes = changes
        self._placed = placed
        self._history = tree.project.history
        self._approvals = Approvals(self._history, run.seller, terms.working_folder)
        self._classifier = Classifier(
            tree.project.folder, os.fsdecode(terms.working_folder), self._has_users_settings
        )
        self._tracked = TrackedPaths()
        self._sets = FileSets(self._exists_anywhere)
        # A seller can make any folder look like a store, so only the user's stores widen a right.
        self._users_sets = FileSets(self._is_users)
        self._has_users_source = cache(self._search_users_source)

    def _is_users(self, path: bytes) -> bool:
        if not self._tree.exists(path) or self._history.get("delivered", path):
            return False
        came_empty = self._history.get(EMPTY_TOPIC, path)
        return not came_empty or came_empty != self._tree.read_fingerprint(path)

    def _has_users_settings(self, folder: str) -> bool:
        """Searched once for a job, which may have thousands of parts."""
        topic = f"job {self._run.job} settings"
        if (known := self._history.get(topic, os.fsencode(folder))) is None:
            paths = map(os.fsencode, file_kinds.list_settings(self._tree.project.folder, folder))
            known = next(filter(self._is_users, paths), b"")
            self._history.put(topic, {os.fsencode(folder): known})
        return bool(known)

    def _exists_anywhere(self, path: bytes) -> bool:
        return path in self._changes or path in self._baseline.sent or self._tree.exists(path)

    def list_expected(self, path: bytes) -> tuple[bytes | None, ...]:
        """The fingerprints that this machine may have at a path without a conflict."""
        sent = fingerprint(self._baseline.sent.get(path))
        return sent, fingerprint(self._baseline.get_start(path)), self._placed.get(path)

    def decide(self, incoming: dict[bytes, Incoming]) -> None:
        reshaped = {path for path, change in incoming.items() if _changes_shape(change)}
        folders = {
            path for path, change in incoming.items() if change.entry.kind is EntryKind.FOLDER
        }
        deleted = {
            path for path, change in incoming.items() if change.entry.kind is EntryKind.DELETED
        }
        making_way = folders | deleted
        for change in incoming.values():
            self._assign_set(change, reshaped)
            policy_hold = self.apply_policy(change)
            change.hold = change.hold or self._find_conflict(change, making_way) or policy_hold
        self._release_empty(incoming)
        _hold_unfinished(incoming)
        self._hold_bound_state(incoming)
        self._hold_twins(incoming)
        self._check_stores_and_open_files(incoming)
        self._hold_whole_models(incoming)
        _hold_whole_sets(incoming)

    # --- one change -------------------------------------------------------------------------------

    def _find_conflict(self, change: Incoming, making_way: set[bytes]) -> HoldReason | None:
        path = change.entry.path
        withheld = self._terms.withheld
        if change.set_root in withheld and self._tree.exists(change.set_root):
            return HoldReason.WITHHELD
        is_expected = change.local_fingerprint in self.list_expected(path)
        if is_expected and not self._tree.is_obstructed(change.entry, making_way):
            return None
        return self._name_conflict(path)

    def _name_conflict(self, path: bytes) -> HoldReason:
        return HoldReason.WITHHELD if self._terms.is_withheld(path) else HoldReason.CHANGED

    def apply_policy(self, change: Incoming) -> HoldReason | None:
        """Classify a change, and return why the seller's rights do not cover it."""
        path = change.entry.path
        change.origin = self._find_origin(path, change.local_fingerprint)
        change.kind = new_kind = self._classify(change.entry, change.source)
        if change.local is not None and change.origin is not VersionOrigin.ABSENT:
            self._classify_local(change, change.local)
        approval = self._approvals.get(path)
        if approval is Approval.GENERATED_CODE and self._joins_users_folder(change):
            approval = Approval.RESULTS
        database = remove_journal_suffix(path)
        is_journal = database != path and self._tree.exists(database)
        if is_journal and change.origin in (VersionOrigin.ABSENT, VersionOrigin.RUN):
            # Even a new journal rewrites its database, once that is opened.
            change.origin = self._find_origin(database, self._tree.read_fingerprint(database))
        facts = FileChange(
            change.kind,
            change.origin,
            # A journal disappears whenever its database is closed.
            is_deletion=change.entry.kind is EntryKind.DELETED and not is_journal,
            is_own_source=change.is_own_source,
            replaces_result=change.replaces_result,
            is_linked=self._tree.is_linked(path),
        )
        is_output = (path + b"/").startswith(tuple(self._terms.outputs))
        change.may_execute = self._run.is_trusted or approval is not Approval.NONE
        rights = Rights(self._run.is_trusted, is_output, self._terms.may_replace_data, approval)
        is_doubtful = judge(FileChange(new_kind, VersionOrigin.ABSENT), rights) is not None
        change.is_held_if_new = is_doubtful and not _must_drop(change.entry, new_kind)
        return judge(facts, rights)

    def _joins_users_folder(self, change: Incoming) -> bool:
        """Whether a new file would lie among the user's own, where tools may pick it up."""
        if change.origin is not VersionOrigin.ABSENT:
            return False
        path = change.entry.path
        place = find_place(path, self._terms.working_folder)
        folders = (folder for folder in list_parents(path) if folder.startswith(place))
        return self._is_users(os.path.dirname(path)) or any(map(self._has_users_source, folders))

    def _search_users_source(self, folder: bytes) -> bool:
        if not os.path.isdir(self._tree.locate(folder)):
            return False
        paths = self._tree.list_names(folder)
        return any(
            file_kinds.has_source_suffix(os.fsdecode(x)) and self._is_users(x) for x in paths
        )

    def _find_origin(self, path: bytes, local_fingerprint: bytes) -> VersionOrigin:
        # What came only because it was empty gives the seller no right to fill it.
        if not local_fingerprint or local_fingerprint == self._history.get(EMPTY_TOPIC, path):
            return VersionOrigin.ABSENT
        delivered = self._history.get("delivered", path)
        if not delivered:
            return VersionOrigin.USER
        return VersionOrigin.RUN if delivered == local_fingerprint else VersionOrigin.RUN_THEN_USER

    def _classify(self, entry: ManifestEntry, location: bytes) -> FileKind:
        if entry.kind is EntryKind.DELETED:
            return FileKind.DATA
        content = to_path(location) if entry.kind is EntryKind.FILE else None
        kind = self._classifier.classify(os.fsdecode(entry.path), content)
        return max(kind, FileKind.OPAQUE) if entry.kind is EntryKind.LINK else kind

    def _classify_local(self, change: Incoming, local: ManifestEntry) -> None:
        location = self._tree.locate(local.path)
        are_files = local.kind is EntryKind.FILE and change.entry.kind is EntryKind.FILE
        is_notebook = are_files and local.path.endswith(b".ipynb")
        if is_notebook and file_kinds.have_same_cells(to_path(location), to_path(change.source)):
            change.kind = FileKind.OPAQUE  # it was only executed
            change.replaces_result = True
            return
        local_kind = self._classify(local, location)
        change.kind = max(change.kind, local_kind)
        store = self._users_sets.find_store(local.path, local.kind is EntryKind.FOLDER)
        change.replaces_result = local_kind is FileKind.OPAQUE or store is not None
        if change.origin is not VersionOrigin.RUN and local.kind is not EntryKind.FOLDER:
            change.is_own_source = self._is_source(local, local_kind, store)

    def _is_source(self, local: ManifestEntry, kind: FileKind, store: DataStore | None) -> bool:
        name = os.fsdecode(local.path)
        if kind is FileKind.CODE or (kind > FileKind.DATA and file_kinds.has_source_suffix(name)):
            return True
        if local.kind is not EntryKind.FILE or store is not None:
            return False
        # No list has all languages. Tracked text counts unless programs usually write its format.
        is_unlisted = kind is FileKind.UNKNOWN and not file_kinds.has_report_suffix(name)
        is_hidden = "/." in f"/{name}"
        location = self._tree.locate(local.path)
        if not (is_unlisted or is_hidden) or location not in self._tracked:
            return False
        return file_kinds.is_text(to_path(location))

    # --- several changes --------------------------------------------------------------------------

    @cached_property
    def respelled(self) -> set[bytes]:
        """The old and new paths of renames that this file system does not tell from no change."""
        entries = self._changes.values()
        deleted = {fold_case(entry.path) for entry in entries if entry.kind is EntryKind.DELETED}
        if not deleted:
            return set()
        twins = deleted & {fold_case(x.path) for x in entries if x.kind is not EntryKind.DELETED}
        if not (twins and self._tree.ignores_case):
            return set()
        return {path for path in self._changes if fold_case(path) in twins}

    def _assign_set(self, change: Incoming, reshaped: set[bytes]) -> None:
        path = change.entry.path
        was_folder = change.local is not None and change.local.kind is EntryKind.FOLDER
        is_folder = was_folder or change.entry.kind is EntryKind.FOLDER
        change.store = self._sets.find_store(path, is_folder)
        roots = [fold_case(x) for x in (path, *list_parents(path)) if x in self.respelled]
        roots += reshaped.intersection((path, *list_parents(path)))
        if folder := self._sets.find_set_folder(path, is_folder):
            roots.append(folder)
        if change.store:
            roots.append(change.store.root)
        change.set_root = min(roots, key=len, default=b"")

    def _release_empty(self, incoming: dict[bytes, Incoming]) -> None:
        """Hold nothing new that is empty, unless it belongs with something else that is held."""
        empty = {
            path
            for path, change in incoming.items()
            if change.hold in (HoldReason.CODE, HoldReason.OPAQUE, HoldReason.UNKNOWN)
            and _is_empty(change.entry)
            and change.origin is VersionOrigin.ABSENT
            and not (change.store or self._tree.is_linked(path))
        }
        others = [x for path, x in incoming.items() if x.hold and path not in empty]
        held_sets = {change.set_root for change in others} - {b""}
        held_folders = {parent for change in others for parent in list_parents(change.entry.path)}
        for path in empty - held_folders:
            change = incoming[path]
            must_drop = _must_drop(change.entry, change.kind)
            is_in_held_package = must_drop and os.path.dirname(path) in held_folders
            if not (change.set_root in held_sets or is_in_held_package):
                change.hold = None
                change.empty_fate = EmptyFate.DROPPED if must_drop else EmptyFate.ARRIVES

    def _hold_bound_state(self, incoming: dict[bytes, Incoming]) -> None:
        """Keep a build's state for the seller's later runs, however far the seller is trusted."""
        sources = {
            x: y.source if y.entry.kind is EntryKind.FILE else b"" for x, y in incoming.items()
        }
        for path in list_bound_state(sources, self._exists_anywhere):
            change = incoming[path]
            change.hold = change.hold or HoldReason.UNKNOWN
            change.is_bound = True
            change.set_root = b""  # the build's products in the same hidden folder may still come
            change.empty_fate = None

    def _hold_twins(self, incoming: dict[bytes, Incoming]) -> None:
        """Hold all but one of the new paths that would be the same file here."""
        first_kinds: dict[bytes, EntryKind] = {}
        for path, change in incoming.items():
            if change.hold or change.entry.kind is EntryKind.DELETED:
                continue
            folded = fold_case(path)
            are_folders = first_kinds.get(folded) is change.entry.kind is EntryKind.FOLDER
            clashes = folded in first_kinds and not are_folders
            if clashes and self._tree.ignores_case:
                change.hold = HoldReason.CHANGED
            first_kinds.setdefault(folded, change.entry.kind)

    def _hold_whole_models(self, incoming: dict[bytes, Incoming]) -> None:
        """Make a set of each model that has a held file in it, or beside its weights."""
        overlay = self._baseline.overlay
        # The overlay and a workspace's earlier steps may have left files waiting.
        final = {**overlay, **self._changes}
        files = [path for path, entry in final.items() if entry.kind is not EntryKind.FOLDER]

        def is_held(path: bytes) -> bool:
            if path in incoming:
                return bool(incoming[path].hold) and not incoming[path].is_bound
            return self._tree.read_fingerprint(path) != fingerprint(final[path])

        for model in ModelFinder(self._exists_anywhere, self._terms.working_folder).find(files):
            changes = (incoming[path] for path in model.members & incoming.keys())
            members = [change for change in changes if not (change.set_root or change.is_bound)]
            if not members or (model.members == model.weights and all(x.hold for x in members)):
                continue  # such checkpoints can be accepted one by one
            neighbours = model.neighbours & incoming.keys()
            own = (path for path in neighbours if final[path] != overlay.get(path))
            if any(map(is_held, (*model.members, *own))):
                for change in members:
                    change.set_root = name_set(model.folder)
                    change.hold = change.hold or HoldReason.SET

    def _check_stores_and_open_files(self, incoming: dict[bytes, Incoming]) -> None:
        by_store = defaultdict[DataStore, list[Incoming]](list)
        for change in incoming.values():
            if change.store:
                by_store[change.store].append(change)
        members = {store: self._tree.list_members(store) for store in by_store}
        replaced = {path for path, change in incoming.items() if change.local_fingerprint}
        open_paths = self._tree.find_open(replaced.union(*members.values()))
        for store, changes in by_store.items():
            rest = self._list_final(store).keys() - incoming.keys()
            final = {path: fingerprint(self._get_final(path)) for path in rest}
            digest = digest_files(final)
            hold = self._compare_rest(store, final, set(members[store]) - incoming.keys())
            if not open_paths.isdisjoint(members[store]):
                hold = HoldReason.OPEN
            for change in changes:
                change.store_rest = digest
                change.hold = hold or change.hold
        for path in open_paths & incoming.keys():
            incoming[path].hold = HoldReason.OPEN

    def _compare_rest(
        self, store: DataStore, final: dict[bytes, bytes], local_paths: set[bytes]
    ) -> HoldReason | None:
        """Find a conflict among the files of a store that this delivery would leave as they are."""
        for path in sorted(final.keys() | local_paths):
            local = self._tree.read_fingerprint(path)
            if local == final.get(path, b""):
                continue
            # The runs of one `--each` may each write their own region of an array.
            is_region = self._run.part and not store.files and path not in self._baseline.overlay
            if not (is_region and self._history.get(name_undo_topic(self._run.job), path)):
                return self._name_conflict(path)
        return None

    def _get_final(self, path: bytes) -> ManifestEntry:
        return self._changes.get(path) or self._baseline.get_start(path)

    def _list_final(self, store: DataStore) -> dict[bytes, ManifestEntry]:
        """The files of a store as the run has left it."""
        paths = store.files or self._paths_by_folder[store.root]
        entries = (self._get_final(path) for path in paths if is_member(store, path))
        return {entry.path: entry for entry in entries if entry.kind is not EntryKind.FOLDER}

    @cached_property
    def _paths_by_folder(self) -> dict[bytes, list[bytes]]:
        paths_by_folder = defaultdict(list)
        for path in {*self._baseline.sent, *self._baseline.overlay, *self._changes}:
            for parent in list_parents(path):
                paths_by_folder[parent].append(path)
        return paths_by_folder


def _is_empty(entry: ManifestEntry) -> bool:
    return entry.kind in (EntryKind.FILE, EntryKind.FOLDER) and not entry.content


def _must_drop(entry: ManifestEntry, kind: FileKind) -> bool:
    if entry.kind is EntryKind.FOLDER:
        return kind is FileKind.CODE
    return _is_empty(entry) and file_kinds.matters_when_empty(os.fsdecode(entry.path), kind)


def _changes_shape(change: Incoming) -> bool:
    """Whether a folder replaces a file or a link, or the reverse."""
    kinds = {change.entry.kind, change.local.kind if change.local else EntryKind.FILE}
    return len(kinds) == 2 and EntryKind.FOLDER in kinds and EntryKind.DELETED not in kinds


def _hold_unfinished(incoming: dict[bytes, Incoming]) -> None:
    for change in incoming.values():
        if change.is_unfinished and change.empty_fate is not EmptyFate.DROPPED:
            change.hold = change.hold or HoldReason.UNKNOWN


def _hold_whole_sets(incoming: dict[bytes, Incoming]) -> None:
    broken = {change.set_root for change in incoming.values() if change.hold and change.set_root}
    for change in incoming.values():
        if change.set_root in broken:
            change.hold = change.hold or HoldReason.SET
    # A folder cannot be deleted before its content.
    held_paths = [path for path, change in incoming.items() if change.hold]
    for folder in incoming.keys() & {
        parent for path in held_paths for parent in list_parents(path)
    }:
        if incoming[folder].entry.kind is EntryKind.DELETED:
            incoming[folder].hold = incoming[folder].hold or HoldReason.SET
