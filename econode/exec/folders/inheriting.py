"""A project's record of its chains: which jobs follow which, and what each job has left.

A follower's results are judged against the files that it started from. Those come from this
record of its predecessors' deliveries, since no seller can be trusted to name them.
"""

from collections.abc import Iterable
from dataclasses import replace

import msgspec

from econode.exec.folders.baseline import Baseline, load_baseline
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.local_tree import fingerprint
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import HeldResults, get_job
from econode.exec.folders.scope import Extra, Scope
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.schemas.starts import InputSource


class ChainNotes(msgspec.Struct):
    """A follower inherits the changes of its `predecessors`, the oldest first. Its snapshot has the
    files of the `absorbed` jobs already. Jobs are named by the start of their ids."""

    scope: Scope
    predecessors: list[str]
    absorbed: list[str] = []
    typed: list[Extra] | None = None
    """The extras that the command line has granted. Release 0.6.0 did not record them."""
    source: InputSource | None = None
    """That of a sweep which takes its inputs from its predecessors."""

    def save(self, history: ProjectHistory, job: str) -> None:
        history.put(f"job {job}", {b"chain": msgspec.msgpack.encode(self)})
        for earlier in (*self.predecessors, *self.absorbed):
            history.put(f"job {earlier} followers", {job.encode(): b""})


def load_chain(history: ProjectHistory, job: str) -> ChainNotes | None:
    stored = history.get(f"job {job}", b"chain")
    return msgspec.msgpack.decode(stored, type=ChainNotes) if stored else None


def list_predecessors(history: ProjectHistory, job: str) -> list[str]:
    return notes.predecessors if (notes := load_chain(history, job)) else []


def list_followers(history: ProjectHistory, job: str) -> list[str]:
    """The jobs that have ever followed this one, directly or not."""
    return [follower.decode() for follower in history.read(f"job {job} followers")]


def note_left(history: ProjectHistory, job: str, changes: Iterable[ManifestEntry]) -> None:
    """Record the final changes of one of a detached job's runs."""
    history.put(f"job {job} left", {entry.path: msgspec.msgpack.encode(entry) for entry in changes})


def read_left(history: ProjectHistory, job: str) -> dict[bytes, ManifestEntry]:
    stored = history.read(f"job {job} left")
    return {path: msgspec.msgpack.decode(data, type=ManifestEntry) for path, data in stored.items()}


def note_resumed(history: ProjectHistory, job: str, successor: str) -> None:
    history.put(f"job {job}", {b"resumed": successor.encode()})


def find_successor(history: ProjectHistory, job: str) -> str:
    """The job that has resumed this one; empty if none has."""
    return (history.get(f"job {job}", b"resumed") or b"").decode()


def load_start(project: Project, job: str) -> tuple[Baseline, set[bytes]]:
    """A job's baseline with the changes that it has inherited, and the paths of those."""
    history = project.history
    baseline = load_baseline(history, job)
    predecessors = list_predecessors(history, job)
    if baseline.is_delivered or not predecessors:
        return baseline, set()
    inherited = {path: x for each in predecessors for path, x in read_left(history, each).items()}
    results = HeldResults(project)
    with history.lock_folder():
        held = {
            (each.entry.path, fingerprint(each.entry)): each.entry
            for each in results.list_all()
            if get_job(each.run) in predecessors and results.exists(each)
        }
    sent = dict(baseline.sent)
    overlay = dict(baseline.overlay)
    for path, entry in inherited.items():
        overlay.pop(path, None)
        if (path, fingerprint(entry)) in held:
            overlay[path] = held[path, fingerprint(entry)]
        elif entry.kind is EntryKind.DELETED:
            sent.pop(path, None)
        elif not baseline.terms.is_withheld(path):  # a seller may only have guessed that version
            sent[path] = entry
    return replace(baseline, sent=sent, overlay=overlay), set(inherited)
