"""The buyer's own record of what a run started from. The seller cannot be trusted to supply it."""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import StrEnum

import msgspec

from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.scope import ExtraKind, Scope, is_within
from econode.exec.folders.sending.scanning import Scan
from econode.exec.formats.manifest import (
    EntryKind,
    ManifestEntry,
    decode_manifest,
    encode_manifest,
    list_parents,
)

UNFETCHED_TOPIC = "job unfetched"
"""Lists the jobs whose results this folder still lacks, each with the id of its token."""
WORKSPACE_KEY = b"workspace"
_MCP_KEY = b"mcp"
_ABANDONED = b"abandoned"
_NAMED_BY_0_5 = b"named"


class GitView(StrEnum):
    """Whether a job's runs get `git_stand_in`'s files. The values are stored."""

    NONE = "none"
    WHOLE = "whole"
    INPUTS = "inputs"
    """Each run may lack the other runs' inputs."""


class JobCircumstances(msgspec.Struct, frozen=True):
    """The circumstances of one job. Paths are relative to the project's root.

    The defaults describe a job that release 0.4.0 has started.
    """

    working_folder: bytes = b""
    outputs: list[bytes] = []
    """Folders, each with a final slash; the empty path is the root."""
    may_replace_data: bool = False
    sent_ns: int = 0
    links: dict[bytes, bytes] = {}
    withheld: set[bytes] = set()
    dependencies: list[bytes] = []
    """The folders of installed packages. Changes in them are no results."""
    git_view: GitView = GitView.NONE

    def is_dependency(self, path: bytes) -> bool:
        return bool(self.dependencies) and is_within(path, *self.dependencies)

    def is_git_stand_in(self, path: bytes) -> bool:
        folder, git, _ = (b"/" + path + b"/").partition(b"/.git/")
        if self.git_view is GitView.NONE or not git:
            return False
        return not folder or folder[1:] + b"/.git" in self.withheld

    def is_withheld(self, path: bytes) -> bool:
        return not self.withheld.isdisjoint((path, *list_parents(path)))


def make_terms(
    scope: Scope, scan: Scan, may_replace_data: bool, git_view: GitView
) -> JobCircumstances:
    folders = [path for path in scope.list_paths(ExtraKind.OUTPUTS) if is_within(path, scope.root)]
    return JobCircumstances(
        scope.to_relative(scope.working_folder),
        [scope.to_relative(folder + b"/") for folder in folders],
        may_replace_data,
        scan.began_ns,
        scan.links,
        set(scan.left),
        scan.dependencies,
        git_view,
    )


@dataclass(frozen=True)
class Baseline:
    """A run started from the files `sent`, with the seller's held results laid over them."""

    terms: JobCircumstances
    sent: Mapping[bytes, ManifestEntry]
    overlay: Mapping[bytes, ManifestEntry]
    held_sets: Mapping[bytes, list[bytes]] = field(default_factory=dict)
    """The overlay's paths by the root of their set. Only `--each` needs it, so it is not stored."""
    is_delivered: bool = False
    """Whether the job's final changes have come before. Its entries are then forgotten."""

    def get_start(self, path: bytes) -> ManifestEntry:
        """What the run found at a path."""
        return (
            self.overlay.get(path) or self.sent.get(path) or ManifestEntry(path, EntryKind.DELETED)
        )

    def narrow(self, paths: Iterable[bytes]) -> "Baseline":
        """The baseline of a run that got only these paths."""
        seen = set(paths)
        seen |= {path for path, entry in self.overlay.items() if entry.kind is EntryKind.DELETED}
        sent = {path: self.sent[path] for path in seen if path in self.sent}
        overlay = {path: self.overlay[path] for path in seen if path in self.overlay}
        return replace(self, sent=sent, overlay=overlay)

    def save(self, history: ProjectHistory, job: str) -> None:
        values = {
            b"base": encode_manifest(self.sent.values()),
            b"overlay": msgspec.msgpack.encode(self.overlay),
            b"terms": msgspec.msgpack.encode(self.terms),
        }
        history.put(f"job {job}", values)
        history.put(f"job {job} outputs", dict.fromkeys(self.terms.outputs, b""))


NO_RUNS = Baseline(JobCircumstances(), {}, {})
"""That of a resumed sweep which had nothing left to run."""


def load_terms(history: ProjectHistory, job: str) -> JobCircumstances:
    if stored := history.get(f"job {job}", b"terms"):
        return msgspec.msgpack.decode(stored, type=JobCircumstances)
    return JobCircumstances(outputs=list(history.read(f"job {job} outputs")))


def load_baseline(history: ProjectHistory, job: str) -> Baseline:
    stored = history.read(f"job {job}")
    terms = load_terms(history, job)
    sent = {entry.path: entry for entry in decode_manifest(stored.get(b"base", b""))}
    if b"terms" not in stored:
        return Baseline(terms, sent, {}, is_delivered=not sent)
    if not stored[b"overlay"]:
        return Baseline(terms, {}, {}, is_delivered=True)
    overlay = msgspec.msgpack.decode(stored[b"overlay"], type=dict[bytes, ManifestEntry])
    return Baseline(terms, sent, overlay)


def is_workspace(history: ProjectHistory, job: str) -> bool:
    return history.get(f"job {job}", WORKSPACE_KEY) is not None


def note_mcp_job(history: ProjectHistory, job: str) -> None:
    history.put(f"job {job}", {_MCP_KEY: b"1"})


def is_mcp_job(history: ProjectHistory, job: str) -> bool:
    """Whether an agent has begun the job, so that it has none of the owner's variables."""
    return bool(history.get(f"job {job}", _MCP_KEY))


def name_bundled_topic(job: str) -> str:
    """Has `digest_references` for each repository of a workspace, as of its last bundle."""
    return f"job {job} bundled"


def name_killed_topic(job: str) -> str:
    """Lists the steps of a workspace that Econode has killed, until their files are held."""
    return f"job {job} killed"


def note_attendant(history: ProjectHistory, job: str) -> None:
    """Record that this process will deliver a job's files."""
    history.put(f"job {job}", {b"attendant": b"%d" % os.getpid()})


def is_attended(history: ProjectHistory, job: str) -> bool:
    """Whether the process that is to deliver a job's files still runs."""
    with suppress(OSError):
        if process := history.get(f"job {job}", b"attendant"):
            os.kill(int(process), 0)
            return True
    return False


def note_unfetched(history: ProjectHistory, job: str) -> None:
    history.put(UNFETCHED_TOPIC, {job.encode(): history.token.encode()})


def list_unfetched(history: ProjectHistory, of_all_tokens: bool = False) -> list[str]:
    """The acting token's jobs whose results this folder lacks, and could still get."""
    own = {history.token.encode()} if history.token else {b"", _NAMED_BY_0_5}
    return sorted(
        job.decode()
        for job, token in history.read(UNFETCHED_TOPIC).items()
        if token in own or (of_all_tokens and token != _ABANDONED)
    )


def note_abandoned(history: ProjectHistory, job: str) -> None:
    """Stop listing a job as unfetched, but keep the records that a fetch would need."""
    if history.get(UNFETCHED_TOPIC, job.encode()) is not None:
        history.put(UNFETCHED_TOPIC, {job.encode(): _ABANDONED})


def note_delivered(history: ProjectHistory, job: str) -> None:
    stored = history.read(f"job {job}")  # written again, so that a long job's terms do not expire
    history.put(f"job {job}", stored | {b"base": b"", b"overlay": b""})
    history.forget(UNFETCHED_TOPIC, [job.encode()])
