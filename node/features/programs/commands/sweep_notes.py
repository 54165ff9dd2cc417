"""The record of a detached `--each` in its project's history, for delivering its results later."""

import msgspec

from node.folders.history import History
from node.problem import Problem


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
