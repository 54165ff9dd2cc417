"""Keeps a project and its running workspace in step: edits go there, and results come back.

Edits move the job's baseline, as they move the seller's. Results stay changes against that
baseline, so a step delivers them as a `job fetch` of a running command would.

Steps may come from several threads and programs. Callers hold `lock` from `plan` to `commit`, and
during `deliver`.
"""

import os
from collections.abc import Collection, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace

import msgspec

from econode.folders.baseline import Baseline, GitView, load_baseline, load_terms, make_terms
from econode.folders.chunking import Stamp, cut_bytes, make_stamp
from econode.folders.delivery import Delivery
from econode.folders.git_stand_in import StandIns, list_repositories, make_stand_ins
from econode.folders.held import Held, HeldResults
from econode.folders.judging import Run
from econode.folders.local_tree import fingerprint
from econode.folders.placing import Report, name_placed_topic
from econode.folders.project import LocalChunks, Project
from econode.folders.scanning import Scan, scan_project
from econode.folders.scope import Scope, is_within
from econode.folders.shipment import Shipment
from econode.folders.staging import Download
from econode.formats.commands.manifest import Entry, Kind, encode_manifest
from econode.problem import Problem
from econode.project.filtering import Omission
from econode.project.policy import Hold
from econode.project.saved_models import name_set

_KEY = b"workspace"
_GIT_STATE = (b"HEAD", b"index", b"logs/HEAD", b"packed-refs", b"refs/tags")


class _Notes(msgspec.Struct):
    scope: Scope
    git: dict[bytes, Entry]
    """The workspace's stand-ins for git."""
    git_stamps: list[Stamp] | None = None
    """Those of git's own files when the stand-ins were made; None if they tell nothing."""
    recipe: bytes = b""
    changes: dict[bytes, Entry] = {}
    """The workspace's changes as they were last delivered, and the recipe of their manifest."""
    pending: set[bytes] = set()
    """The paths of edits that were sent, but not confirmed. The workspace may have any version."""
    turn: int = 0
    """Counts edits and deliveries. Changes that were collected in an earlier turn are stale."""


@dataclass(frozen=True)
class Edits:
    """`withheld` has the paths that stay at home, and of which the user has not been told."""

    entries: list[Entry]
    withheld: dict[bytes, Omission]
    scan: Scan
    git: StandIns
    git_stamps: list[Stamp] | None
    pending: set[bytes]
    """Those paths that an earlier step has left unconfirmed."""


def note_workspace(shipment: Shipment, job: str) -> None:
    notes = _Notes(shipment.scope, shipment.git.entries)
    shipment.project.history.put(f"job {job}", {_KEY: msgspec.msgpack.encode(notes)})


def is_workspace(project: Project, job: str) -> bool:
    return project.history.get(f"job {job}", _KEY) is not None


class WorkspaceFiles:
    """Methods raise Problem or OSError."""

    def __init__(self, project: Project, job: str) -> None:
        self.project = project
        self._history = project.history
        self._job = job

    def lock(self) -> AbstractContextManager[None]:
        return self._history.lock(f"steps-{self._job[:2]}")  # few names, as lock files stay

    def _load(self) -> _Notes:
        stored = self._history.get(f"job {self._job}", _KEY) or b""
        return msgspec.msgpack.decode(stored, type=_Notes)

    def _save(self, notes: _Notes) -> None:
        notes.turn += 1
        self._history.put(f"job {self._job}", {_KEY: msgspec.msgpack.encode(notes)})

    def read_position(self) -> tuple[int, bytes]:
        """The present turn, and the recipe of the changes that have been delivered."""
        notes = self._load()
        return notes.turn, notes.recipe

    def plan(self) -> Edits:
        """Find what has changed here since the workspace has last agreed with the project."""
        notes = self._load()
        with self._history.lock_folder():
            scan = scan_project(self.project, notes.scope)
            baseline = load_baseline(self._history, self._job)
            placed = self._history.read(name_placed_topic(self._job))
        if baseline.is_delivered:
            raise Problem("not-found", f"the workspace {self._job} has ended")
        sent = baseline.sent
        entries = [
            entry
            for path, entry in scan.entries.items()
            if (entry != sent.get(path) or path in placed)
            and _is_edit(entry, sent.get(path), placed.get(path))
        ]
        # A file that now stays at home, as a secret or by an ignore file, is not deleted there.
        entries += [
            Entry(path, Kind.DELETED)
            for path in (sent.keys() | placed.keys()) - scan.entries.keys()
            if placed.get(path) != b"" and not os.path.lexists(self.project.prefix + path)
        ]
        doubtful = notes.pending - {entry.path for entry in entries} - notes.git.keys()
        entries += [scan.entries.get(path) or Entry(path, Kind.DELETED) for path in doubtful]
        git = StandIns(notes.git)
        stamps = self._read_git_stamps(notes.scope, scan)
        is_git_stale = entries or notes.pending or stamps is None or stamps != notes.git_stamps
        if is_git_stale and baseline.terms.git_view is not GitView.NONE:
            git = make_stand_ins(notes.scope.root, scan, self._history, True, baseline.overlay)
            known = {path: x for path, x in notes.git.items() if path not in notes.pending}
            entries = [entry for entry in entries if entry.path not in git.entries]
            entries += _compare_stand_ins(known, git.entries)
        withheld = {x: scan.left[x] for x in scan.left.keys() - baseline.terms.withheld}
        return Edits(entries, withheld, scan, git, stamps, notes.pending)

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

    def note_sending(self, edits: Edits) -> None:
        if edits.entries:
            notes = self._load()
            notes.pending = {entry.path for entry in edits.entries}
            self._save(notes)

    def note_refused(self, edits: Edits) -> None:
        notes = self._load()
        notes.pending = edits.pending
        self._save(notes)

    def commit(self, edits: Edits) -> list[Held]:
        """Record that the workspace has taken the edits. Returns its versions that they replace."""
        notes = self._load()
        if not (edits.entries or edits.withheld or edits.git_stamps != notes.git_stamps):
            return []
        paths = {entry.path for entry in edits.entries}
        with self._history.lock_folder():
            self._move_baseline(notes.scope, edits.scan, paths)
            self._history.forget(name_placed_topic(self._job), paths)
            replaced = self._set_aside(paths, f"{self._job}/{notes.turn}")
        notes.changes = {x: entry for x, entry in notes.changes.items() if x not in paths}
        notes.recipe, _ = cut_bytes(encode_manifest(notes.changes.values()))
        notes.pending = set()
        notes.git = edits.git.entries
        notes.git_stamps = edits.git_stamps
        self._save(notes)
        return replaced

    def _move_baseline(self, scope: Scope, scan: Scan, edited: set[bytes]) -> None:
        before = load_baseline(self._history, self._job)
        sent = {path: entry for path, entry in before.sent.items() if path not in edited}
        for path, entry in scan.entries.items():
            if path in edited or (path in sent and not _is_edit(entry, sent[path], None)):
                sent[path] = entry
        for path in edited - scan.entries.keys():  # a manifest has nothing below a missing folder
            if path in before.sent and before.sent[path].kind is Kind.FOLDER:
                sent = {x: entry for x, entry in sent.items() if not is_within(x, path)}
        overlay = {path: entry for path, entry in before.overlay.items() if path not in edited}
        terms = make_terms(scope, scan, before.terms.may_replace_data, before.terms.git_view)
        replace(before, terms=terms, sent=sent, overlay=overlay).save(self._history, self._job)

    def _set_aside(self, paths: Collection[bytes], run: str) -> list[Held]:
        """Give held versions another run, so that the job's later deliveries leave them alone."""
        results = HeldResults(self.project)
        own = [x for x in results.list_all() if x.run == self._job and x.entry.path in paths]
        kept = [
            msgspec.structs.replace(
                held,
                run=run,
                runs=[run],
                reason=Hold.CHANGED,
                counts=False,
                set_root=b"",
                is_replaced_by_edit=True,
            )
            for held in own
            if held.entry.kind is Kind.FILE
        ]
        results.save(kept)
        results.drop(own)
        return kept

    def deliver(
        self, seller: str, is_trusted: bool, recipe: bytes, changes: Sequence[Entry], get: Download
    ) -> Report:
        """Deliver those of the workspace's changes that differ from the last delivery's."""
        notes = self._load()
        baseline: Baseline = load_baseline(self._history, self._job)
        if baseline.is_delivered:  # the workspace has ended, and all has come
            return Report()
        settled = {entry.path for entry in changes if notes.changes.get(entry.path) == entry}
        news = [entry.path for entry in changes if entry.path not in settled]
        held = [x for x in HeldResults(self.project).list_all() if x.run == self._job]
        # A set is judged as a whole, and a file that was open here may arrive now.
        roots = {x.set_root for x in held if x.set_root}
        roots = {root for root in roots if any(_may_join(path, root) for path in news)}
        settled -= {x.entry.path for x in held if x.set_root in roots or x.reason is Hold.OPEN}
        delivery = Delivery(self.project, Run(self._job, seller, is_trusted, baseline))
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


def _is_edit(entry: Entry, sent: Entry | None, delivered: bytes | None) -> bool:
    if delivered is not None:
        return fingerprint(entry) != delivered
    if sent is None or (entry.kind, entry.content) != (sent.kind, sent.content):
        return True
    return bool((entry.mode ^ sent.mode) & 0o100)


def _compare_stand_ins(before: dict[bytes, Entry], now: dict[bytes, Entry]) -> list[Entry]:
    gone = (path for path in before.keys() - now.keys() if before[path].kind is Kind.FILE)
    changed = (entry for path, entry in now.items() if _is_edit(entry, before.get(path), None))
    return [*changed, *(Entry(path, Kind.DELETED) for path in gone)]
