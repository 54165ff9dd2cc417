"""The record of a detached `--each` in its project's history, for delivering its results later."""

import os

import msgspec

from econode.exec import routes
from econode.exec.display import shorten
from econode.exec.folders.baseline import load_baseline
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.link import NodeLink
from econode.exec.sweeps.resume_log import make_items
from econode.exec.sweeps.run_records import RunPathFinder, RunPlan, SweepStart
from econode.problem import Problem
from econode.project.policy import HoldReason
from econode.schemas.starts import InputSource

TRANSFERS_AT_ONCE = 4
OWN_NAMES = "give each run its own file, or create a shared log beforehand"


class NotedInput(msgspec.Struct, frozen=True, array_like=True):
    """Only this input's run has the `own` paths. `key` and `plan` are for `--resume`.

    Release 0.6.0 has noted the input's `fingerprint` instead of a plan.
    """

    number: int
    text: bytes
    key: bytes
    fingerprint: bytes
    own: list[bytes]
    plan: RunPlan | None = None


class SweepNotes(msgspec.Struct, frozen=True):
    """`common` are the paths that every run gets; None stands for the whole project."""

    working_folder: bytes
    resume_topic: str
    inputs: list[NotedInput]
    common: list[bytes] | None
    held_sets: dict[bytes, list[bytes]]
    start: SweepStart | None = None
    """Without its listing, which a follower knows only once its predecessors are fetched."""
    skipped: list[bytes] = []
    source: InputSource | None = None
    """That of a sweep whose `inputs` its predecessors may still change."""

    def save(self, history: ProjectHistory, job: str) -> None:
        history.put(f"job {job}", {b"sweep": msgspec.msgpack.encode(self)})


def load_notes(history: ProjectHistory, job: str) -> SweepNotes:
    """Raises Problem."""
    if stored := history.get(f"job {job}", b"sweep"):
        return msgspec.msgpack.decode(stored, type=SweepNotes)
    detail = f"the folder of job {job} is gone, or this user has no record of its inputs"
    remedy = "put the folder back, and fetch with the user and the ECONODE_CACHE that began the job"
    raise Problem("not-found", detail, remedy=remedy)


def update_notes(link: NodeLink, history: ProjectHistory, job: str) -> SweepNotes:
    """Like `load_notes`, with the inputs that the job has taken from its predecessors by now."""
    notes = load_notes(history, shorten(job))
    if notes.source is None or notes.start is None:
        return notes
    if not (inherited := link.call(routes.SWEEP, prefix=job, first=0).inherited):
        return notes
    planner = RunPathFinder(list(map(os.fsdecode, notes.source.argv)), notes.start.scope)
    own = {each.text: each.own for each in notes.inputs}
    items = make_items((os.fsdecode(each.text), {}) for each in inherited)
    sent = load_baseline(history, shorten(job)).sent
    inputs = []
    for item, each in zip(items, inherited, strict=True):
        variables = {os.fsdecode(name): os.fsdecode(value) for name, value in each.variables}
        plan = planner.plan(list(map(os.fsdecode, each.argv)), variables, sent)
        inputs.append(
            NotedInput(item.number, each.text, item.key, b"", own.get(each.text, []), plan)
        )
    notes = msgspec.structs.replace(notes, inputs=inputs, source=None)
    notes.save(history, shorten(job))
    return notes


def load_failures(history: ProjectHistory, job: str) -> dict[int, str]:
    """Why each fetched input has failed, by its index; empty for a success."""
    stored = history.read(f"job {job} results")
    return {int(index): text.decode() for index, text in stored.items()}


def note_failure(history: ProjectHistory, job: str, index: int, failure: str) -> None:
    history.put(f"job {job} results", {b"%d" % index: failure.encode(errors="replace")})


def explain_failure(exit_code: int, report: DeliveryReport) -> str:
    """Why an input whose files were delivered has failed; empty if it has not."""
    if exit_code:
        return f"exit code {exit_code}"
    if clashes := [held.entry.path for held in report.held if held.reason is HoldReason.CHANGED]:
        name = os.fsdecode(os.path.basename(clashes[0]))
        return f"another run has written {name} too; {OWN_NAMES}"
    return ""
