"""Requests and responses about a waiting detached job: what it follows, and where it may move."""

from typing import Annotated

import msgspec

from econode.schemas.base import Answer

_JobId = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


TABLE_BYTES_MAX = 32 << 20
"""The largest file of inputs that a sweep can take from its predecessors."""


class InputSource(Answer, frozen=True, forbid_unknown_fields=True):
    """Where a following sweep finds its inputs: the pattern or file `each`, typed in a folder.

    The sweep's snapshot has the file's content `table`, or else the `matches`, each with whether it
    is a folder. `argv` has placeholders, and `typed_variables` are the names given to `--env`.
    `resolved` is the absolute path of the start of `each`, if that leads through a link. A source
    that `is_confined` is an agent's, and reads no file that stays at home.
    """

    each: bytes
    root: bytes
    working_folder: bytes
    argv: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1)]
    typed_variables: tuple[bytes, ...]
    has_columns: bool
    table: bytes | None = None
    matches: tuple[tuple[bytes, bool], ...] = ()
    entry_point: tuple[str, ...] = ()
    resolved: bytes = b""
    is_confined: bool = False


class ChainPlan(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The job starts from the changes of its `predecessors`, the oldest first, once all are done.

    `edited` has the digest of each path that has changed at home since one of them was sent.
    `facts` describe the project, for deciding which changes may go to another seller. `base` is the
    recipe of a new snapshot, which the job's sellers have. With an `obstacle`, the job is paused.

    `unordered` has the pairs of predecessors, by index, of which neither has followed the other.
    A sweep with a `source` takes its inputs from the changes. If it `expects_same_inputs`, its
    seller may start it alone, unless a predecessor has touched that file.
    """

    predecessors: Annotated[tuple[_JobId, ...], msgspec.Meta(max_length=1_000)]
    edited: Annotated[tuple[tuple[bytes, bytes], ...], msgspec.Meta(max_length=10_000)]
    facts: bytes
    base: Annotated[bytes, msgspec.Meta(max_length=1 << 20)] | None = None
    obstacle: Annotated[str, msgspec.Meta(max_length=500)] = ""
    unordered: Annotated[tuple[tuple[int, int], ...], msgspec.Meta(max_length=500_000)] = ()
    source: InputSource | None = None
    expects_same_inputs: bool = False


class FallbackOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A job's encoded `order` for one seller. Without `cores`, it borrows idle ones."""

    seller: Annotated[str, msgspec.Meta(max_length=64)]
    order: bytes
    cores: Annotated[int, msgspec.Meta(ge=1, le=512)] | None
    memory_bytes: Annotated[int, msgspec.Meta(ge=0, le=1 << 60)]


class StartPlan(Answer, frozen=True, forbid_unknown_fields=True):
    """Either the `chain` that a detached job is part of, or the `spares` with which it may move."""

    chain: ChainPlan | None = None
    spares: Annotated[tuple[FallbackOrder, ...], msgspec.Meta(max_length=256)] = ()


class StartShown(Answer, frozen=True):
    """Whether the job can start only while this node is on."""

    needs_node: bool
