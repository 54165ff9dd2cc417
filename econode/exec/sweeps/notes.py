"""The record of a detached `--each` in its project's history, for delivering its results later."""

import os

import msgspec

from econode.folders.history import History
from econode.folders.placing import Report
from econode.problem import Problem
from econode.project.policy import Hold

TRANSFERS_AT_ONCE = 4


class NotedInput(msgspec.Struct, frozen=True, array_like=True):
    """`key` and `fingerprint` are for `--resume`. Only this input's run has the `own` paths."""

    number: int
    text: bytes
    key: bytes
    fingerprint: bytes
    own: list[bytes]


class SweepNotes(msgspec.Struct, frozen=True):
    """`common` are the paths that every run gets; None stands for the whole project."""

    working_folder: bytes
    resume_topic: str
    inputs: list[NotedInput]
    common: list[bytes] | None
    held_sets: dict[bytes, list[bytes]]

    def save(self, history: History, job: str) -> None:
        history.put(f"job {job}", {b"sweep": msgspec.msgpack.encode(self)})


def load_notes(history: History, job: str) -> SweepNotes:
    """Raises Problem."""
    if stored := history.get(f"job {job}", b"sweep"):
        return msgspec.msgpack.decode(stored, type=SweepNotes)
    detail = f"the folder of job {job} is gone, or this user has no record of its inputs"
    remedy = "put the folder back, and fetch with the user and the ECONODE_CACHE that began the job"
    raise Problem("not-found", detail, remedy=remedy)


def load_failures(history: History, job: str) -> dict[int, str]:
    """Why each fetched input has failed, by its index; empty for a success."""
    stored = history.read(f"job {job} results")
    return {int(index): text.decode() for index, text in stored.items()}


def note_failure(history: History, job: str, index: int, failure: str) -> None:
    history.put(f"job {job} results", {b"%d" % index: failure.encode(errors="replace")})


def explain_failure(exit_code: int, report: Report) -> str:
    """Why an input whose files were delivered has failed; empty if it has not."""
    if exit_code:
        return f"exit code {exit_code}"
    if clashes := [held.entry.path for held in report.held if held.reason is Hold.CHANGED]:
        name = os.fsdecode(os.path.basename(clashes[0]))
        return f"another run has written {name} too (a shared log must exist beforehand)"
    return ""
