"""Keeps a project and its running workspace in step: edits go there, and results come back.

`reconciling` decides what the edits are. They move the job's baseline, as they move the seller's.
Results stay changes against that baseline, so a step delivers them as a `job fetch` would.

Steps may come from several threads and programs. Callers hold `lock` from `plan` to `commit`, and
during `deliver`.
"""

import hashlib
import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from itertools import islice
from typing import NamedTuple

import msgspec

from econode.exec.folders.baseline import (
    WORKSPACE_KEY,
    Baseline,
    GitView,
    load_baseline,
    load_terms,
    make_terms,
    name_killed_topic,
)
from econode.exec.folders.chunking import Stamp, cut_bytes, make_stamp
from econode.exec.folders.git.commit_facts import UnknownCommit, list_tips
from econode.exec.folders.git.git_stand_in import StandIns, list_repositories, make_stand_ins
from econode.exec.folders.git.sent_repositories import is_sent, split_path
from econode.exec.folders.local_tree import LocalTree, fingerprint
from econode.exec.folders.project import LocalChunks, Project
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.held import HeldChange, HeldResults
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.folders.receiving.placing import (
    DeliveryReport,
    name_placed_topic,
    name_unexecutable_topic,
)
from econode.exec.folders.receiving.staging import Download
from econode.exec.folders.reconciling import (
    Common,
    HomeFiles,
    is_changed,
    list_displaced,
    list_replaced,
    reconcile,
)
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.scanning import Scan, scan_project
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes, encode_manifest
from econode.problem import Problem
from econode.project.filtering import Omission
from econode.project.policy import HoldReason
from econode.project.saved_models import name_set

_WATCHED = (Omission.SECRET, Omission.HIDDEN, Omission.OTHER_IMAGE)
"""The user has not chosen to keep such files at home, so an edit of one is named."""
_STAMPED_PATHS_MAX = 1_000
_GIT_STATE = (b"HEAD", b"index", b"logs/HEAD", b"packed-refs", b"refs/tags")


class _Notes(msgspec.Struct):
    scope: Scope
    git: dict[bytes, ManifestEntry]
    """The workspace's stand-ins for git."""
    git_stamps: list[Stamp] | None = None
    """Those of git's own files when the stand-ins were made; None if they tell nothing."""
    recipe: bytes = b""
    changes: dict[bytes, ManifestEntry] = {}
    """The workspace's changes as they were last delivered, and the recipe of their manifest."""
    pending: set[bytes] = set()
    """The paths of edits that were sent, but not confirmed. The workspace may have any version."""
    turn: int = 0
    """Counts edits and deliveries. Changes that were collected in an earlier turn are stale."""
    withheld_stamps: dict[bytes, bytes] = {}
    """Those of the files that stay at home, when the user was last told of each."""
    tips: dict[bytes, list[bytes]] = {}
    """For each `.git` that was sent, the commits that home had then."""
    has_begun: bool = False
    """Whether a step has started."""


@dataclass(frozen=True)
class Edits:
    """`withheld` has the paths that stay at home, and are new or edited since the last step."""

    entries: list[ManifestEntry]
    withheld: dict[bytes, Omission]
    stale: list[bytes]
    diverged: list[bytes]
    scan: Scan
    common: Common
    git: StandIns
    git_stamps: list[Stamp] | None
    withheld_stamps: dict[bytes, bytes]
    is_first: bool


class WorkspaceEnded(Problem):
    """Its last files have come home."""


class Displaced(NamedTuple):
    """The workspace's versions that edits have replaced. Those without a `held` copy are `lost`."""

    held: list[HeldChange]
    lost: set[bytes]


def note_workspace(shipment: Shipment, job: str) -> None:
    project, scan = shipment.project, shipment.scan
    notes = _Notes(shipment.scope, shipment.git.entries)
    notes.withheld_stamps = _stamp_withheld(project, scan)
    notes.tips = _read_tips(project, scan.entries, scan)
    project.history.put(f"job {job}", {WORKSPACE_KEY: msgspec.msgpack.encode(notes)})


def _stamp_withheld(project: Project, scan: Scan) -> dict[bytes, bytes]:
    watched = (path for path, why in scan.left.items() if why in _WATCHED)
    return {path: _stamp_tree(os.path.join(project.prefix, path)) for path in watched}


def _stamp_tree(location: bytes) -> bytes:
    """A digest that changes with a file, or with one of the first paths in a folder."""
    walk = () if os.path.islink(location) else os.walk(location)
    below = (os.path.join(top, x) for top, folders, files in walk for x in (*files, *folders))
    digest = hashlib.sha256()
    for each in (location, *islice(below, _STAMPED_PATHS_MAX)):
        with suppress(OSError):  # it is gone, which also shows in the digest
            digest.update(repr(make_stamp(os.lstat(each))).encode())
    return digest.digest()


def _read_tips(project: Project, paths: Iterable[bytes], scan: Scan) -> dict[bytes, list[bytes]]:
    """The commits of each sent repository in which one of the `paths` lies."""
    tips: dict[bytes, list[bytes]] = {}
    for git in {split_path(path)[0] for path in paths}:
        if is_sent(git, scan.entries):
            tips[git] = []
            with suppress(UnknownCommit):  # a bundle then has the whole history
                tips[git] = list_tips(project.prefix + os.path.dirname(git))
    return tips


class WorkspaceFiles:
    """Methods raise Problem or OSError."""

    def __init__(self, project: Project, job: str) -> None:
        self.project = project
        self._history = project.history
        self._job = job

    def lock(self) -> AbstractContextManager[None]:
        return self._history.lock(f"steps-{self._job[:2]}")  # few names, as lock files stay

    def _load(self) -> _Notes:
        stored = self._history.get(f"job {self._job}", WORKSPACE_KEY) or b""
        return msgspec.msgpack.decode(stored, type=_Notes)

    def _save(self, notes: _Notes) -> None:
        notes.turn += 1
        self._history.put(f"job {self._job}", {WORKSPACE_KEY: msgspec.msgpack.encode(notes)})

    def read_position(self) -> tuple[int, bytes]:
        """The present turn, and the recipe of the changes that have been delivered."""
        notes = self._load()
        return notes.turn, notes.recipe

    def note_killed(self, step: int) -> None:
        """Until `forget_killed`, all changes are held, since that step may have cut them short."""
        self._history.put(name_killed_topic(self._job), {b"%d" % step: b""})

    def list_killed(self) -> list[int]:
        return list(map(int, self._history.read(name_killed_topic(self._job))))

    def forget_killed(self, steps: Iterable[int]) -> None:
        self._history.forget(name_killed_topic(self._job), [b"%d" % step for step in steps])

    def read_tips(self) -> dict[bytes, list[bytes]]:
        return self._load().tips

    def plan(self) -> Edits:
        """Find what has changed here since the workspace has last agreed with the project."""
        notes = self._load()
        with self._history.lock_folder():
            scan = scan_project(self.project, notes.scope)
            baseline = load_baseline(self._history, self._job)
            common = Common(
                baseline.sent,
                baseline.overlay,
                self._history.read(name_placed_topic(self._job)),
                self._history.read(name_unexecutable_topic(self._job)),
                notes.pending - notes.git.keys(),
            )
            removed = {x for x in notes.withheld_stamps if not self._exists(x)}
            home = HomeFiles(scan.entries, self._read_withheld(scan, common), removed)
        if baseline.is_delivered:
            detail = f"the workspace {self._job} has ended: it was closed, or idle for too long"
            raise WorkspaceEnded("not-found", detail)
        result = reconcile(home, notes.changes, common)
        edits = {entry.path: entry for entry in result.edits}
        git = StandIns(notes.git)
        stamps = self._read_git_stamps(notes.scope, scan)
        is_git_stale = edits or notes.pending or stamps is None or stamps != notes.git_stamps
        if is_git_stale and baseline.terms.git_view is not GitView.NONE:
            git = make_stand_ins(notes.scope.root, scan, self._history, True, baseline.overlay)
            edits = {path: entry for path, entry in edits.items() if path not in git.entries}
            # A real `.git` replaces its stand-ins.
            edits = _compare_stand_ins(notes.git, git.entries, notes.pending) | edits
        now = _stamp_withheld(self.project, scan)
        edited = (path for path, stamp in now.items() if notes.withheld_stamps.get(path) != stamp)
        news = {*edited, *(scan.left.keys() - baseline.terms.withheld)}.difference(result.stale)
        withheld = {path: scan.left[path] for path in news}
        found = result.stale, result.diverged
        return Edits(
            list(edits.values()),
            withheld,
            *found,
            scan,
            common,
            git,
            stamps,
            now,
            not notes.has_begun,
        )

    def _exists(self, path: bytes) -> bool:
        return os.path.lexists(os.path.join(self.project.prefix, path))

    def _read_withheld(self, scan: Scan, common: Common) -> dict[bytes, bytes]:
        """The fingerprints of the shared paths that still exist here, but now stay."""
        tree = LocalTree(self.project, scan.links)

        def read(path: bytes) -> bytes:
            # The index forgets what stays, and an ignored folder may be too large to read again.
            with suppress(OSError, KeyError):
                sent, status = common.sent[path], os.lstat(tree.locate(path))
                facts = EntryKind.FILE, status.st_size, status.st_mtime_ns
                is_same = facts == (sent.kind, count_bytes(sent.recipe), sent.modified_ns)
                if is_same and not tree.is_behind_link(path):
                    return fingerprint(sent)
            return tree.read_fingerprint(path)

        paths = (common.list_paths() | common.pending) - scan.entries.keys()
        return {path: version for path in paths if (version := read(path))}

    def _read_git_stamps(self, scope: Scope, scan: Scan) -> list[Stamp] | None:
        stamps = []
        for top in list_repositories(scope.root, scan).values():
            if not os.path.isdir(top + b"/.git"):  # a submodule or a worktree has them elsewhere
                return None
            for name in _GIT_STATE:
                with suppress(FileNotFoundError):
                    stamps.append(make_stamp(os.stat(top + b"/.git/" + name)))
        return stamps

    def open_chunks(self, edits: Edits) -> LocalChunks:
        return LocalChunks(self.project.prefix, edits.entries, edits.scan.links, edits.git.chunks)

    def note_sending(self, edits: Edits) -> set[bytes]:
        """Returns what `note_refused` needs."""
        notes = self._load()
        earlier = notes.pending
        if edits.entries:
            notes.pending = earlier | {entry.path for entry in edits.entries}
            self._save(notes)
        return earlier

    def note_refused(self, pending: set[bytes]) -> None:
        notes = self._load()
        notes.pending = pending
        self._save(notes)

    def commit(self, edits: Edits, unwritten: Collection[bytes]) -> Displaced:
        """Record that the workspace has taken the edits. The `unwritten` ones stay pending."""
        notes = self._load()
        stamps = edits.git_stamps, edits.withheld_stamps
        is_same = notes.has_begun and stamps == (notes.git_stamps, notes.withheld_stamps)
        if is_same and not (edits.entries or edits.withheld or edits.stale):
            return Displaced([], set())
        written = {entry.path: entry for entry in edits.entries if entry.path not in unwritten}
        with self._history.lock_folder():
            self._move_baseline(notes.scope, edits.scan, written)
            placed = list_replaced(edits.common.delivered, written)
            self._history.forget(name_placed_topic(self._job), placed)
            self._history.forget(name_unexecutable_topic(self._job), placed)
            held = self._set_aside(written, f"{self._job}/{notes.turn}")
        displaced = list_displaced(written, notes.changes, edits.common)
        # The index and the like are no results, but a whole repository may have been one.
        lost = {split_path(x)[0] or x for x in displaced if not _is_git_state(x, written)}
        replaced = list_replaced(notes.changes, written)
        notes.changes = {path: x for path, x in notes.changes.items() if path not in replaced}
        notes.recipe, _ = cut_bytes(encode_manifest(notes.changes.values()))
        notes.pending -= written.keys()
        unsettled = {path: notes.git[path] for path in notes.pending & notes.git.keys()}
        notes.git = unsettled | edits.git.entries
        notes.git_stamps, notes.withheld_stamps = stamps
        notes.has_begun = True
        notes.tips |= _read_tips(self.project, written, edits.scan)
        self._save(notes)
        return Displaced(held, lost - {each.entry.path for each in held})

    def _move_baseline(
        self, scope: Scope, scan: Scan, written: Mapping[bytes, ManifestEntry]
    ) -> None:
        before = load_baseline(self._history, self._job)
        replaced = list_replaced({*before.sent, *before.overlay}, written)
        sent = {path: entry for path, entry in before.sent.items() if path not in replaced}
        for path, entry in scan.entries.items():
            if path in written or (path in sent and not is_changed(entry, sent[path])):
                sent[path] = entry
        overlay = {path: entry for path, entry in before.overlay.items() if path not in replaced}
        terms = make_terms(scope, scan, before.terms.may_replace_data, before.terms.git_view)
        replace(before, terms=terms, sent=sent, overlay=overlay).save(self._history, self._job)

    def _set_aside(self, written: Mapping[bytes, ManifestEntry], run: str) -> list[HeldChange]:
        """Give held versions another run, so that the job's later deliveries leave them alone."""
        results = HeldResults(self.project)
        own = {x.entry.path: x for x in results.list_all() if x.run == self._job}
        replaced = [own[path] for path in sorted(list_replaced(own, written))]
        kept = [
            msgspec.structs.replace(
                held,
                run=run,
                runs=[run],
                reason=HoldReason.CHANGED,
                counts=False,
                set_root=b"",
                is_replaced_by_edit=True,
            )
            for held in replaced
            if held.entry.kind in (EntryKind.FILE, EntryKind.LINK) and results.exists(held)
            if fingerprint(held.entry) != fingerprint(written.get(held.entry.path))
        ]
        results.save(kept)
        results.drop(replaced)
        return kept

    def deliver(
        self,
        seller: str,
        is_trusted: bool,
        recipe: bytes,
        changes: Sequence[ManifestEntry],
        get: Download,
    ) -> DeliveryReport:
        """Deliver those of the workspace's changes that differ from the last delivery's."""
        notes = self._load()
        baseline: Baseline = load_baseline(self._history, self._job)
        if baseline.is_delivered:  # the workspace has ended, and all has come
            return DeliveryReport()
        settled = {entry.path for entry in changes if notes.changes.get(entry.path) == entry}
        news = [entry.path for entry in changes if entry.path not in settled]
        held = [x for x in HeldResults(self.project).list_all() if x.run == self._job]
        # A set is judged as a whole, and a file that was open here may arrive now.
        roots = {x.set_root for x in held if x.set_root}
        roots = {root for root in roots if any(_may_join(path, root) for path in news)}
        settled -= {
            x.entry.path for x in held if x.set_root in roots or x.reason is HoldReason.OPEN
        }
        delivery = Delivery(self.project, DeliveredRun(self._job, seller, is_trusted, baseline))
        delivery.deliver(changes, get, settled)
        notes.recipe = recipe
        notes.changes = {entry.path: entry for entry in changes}
        self._save(notes)
        return delivery.report

    def find_working_folder(self) -> bytes:
        relative = load_terms(self._history, self._job).working_folder
        return (self.project.prefix + relative).rstrip(b"/")


def _may_join(path: bytes, set_root: bytes) -> bool:
    return path.startswith(set_root) or set_root == name_set(os.path.dirname(path))


def _is_git_state(path: bytes, written: Mapping[bytes, ManifestEntry]) -> bool:
    git, _ = split_path(path)
    return bool(git) and (git not in written or written[git].kind is EntryKind.FOLDER)


def _compare_stand_ins(
    before: Mapping[bytes, ManifestEntry],
    now: Mapping[bytes, ManifestEntry],
    pending: Collection[bytes],
) -> dict[bytes, ManifestEntry]:
    gone = (path for path in before.keys() - now.keys() if before[path].kind is EntryKind.FILE)
    changed = {x: y for x, y in now.items() if x in pending or is_changed(y, before.get(x))}
    return changed | {path: ManifestEntry(path, EntryKind.DELETED) for path in gone}
