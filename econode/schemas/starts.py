"""Requests and responses about a waiting detached job: what it follows, and where it may move."""

from typing import Annotated

import msgspec

from econode.schemas.base import Answer

_JobId = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


class ChainPlan(Answer, frozen=True, forbid_unknown_fields=True):
    """The job starts from the changes of its `predecessors`, the oldest first, once all are done.

    `edited` has the digest of each path that has changed at home since one of them was sent.
    `facts` describe the project, for deciding which changes may go to another seller. `base` is the
    recipe of a new snapshot, which the job's sellers have. With an `obstacle`, the job is paused.
    """

    predecessors: Annotated[tuple[_JobId, ...], msgspec.Meta(max_length=1_000)]
    edited: Annotated[tuple[tuple[bytes, bytes], ...], msgspec.Meta(max_length=10_000)]
    facts: bytes
    base: Annotated[bytes, msgspec.Meta(max_length=1 << 20)] | None = None
    obstacle: Annotated[str, msgspec.Meta(max_length=500)] = ""


class Spare(Answer, frozen=True, forbid_unknown_fields=True):
    """A job's encoded `order` for one seller. Without `cores`, it borrows idle ones."""

    seller: Annotated[str, msgspec.Meta(max_length=64)]
    order: bytes
    cores: Annotated[int, msgspec.Meta(ge=1, le=512)] | None
    memory_bytes: Annotated[int, msgspec.Meta(ge=0, le=1 << 60)]


class StartPlan(Answer, frozen=True, forbid_unknown_fields=True):
    """Either the `chain` that a detached job is part of, or the `spares` with which it may move."""

    chain: ChainPlan | None = None
    spares: Annotated[tuple[Spare, ...], msgspec.Meta(max_length=256)] = ()


class StartShown(Answer, frozen=True):
    """Whether the job can start only while this node is on."""

    needs_node: bool
