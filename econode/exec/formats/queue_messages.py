"""The requests about a seller's queue, and their responses.

They travel and are encoded like those of `messages`, and are safe to repeat.
A "sale" is one paid call: a single command, or an array of commands that share one order.
"""

from enum import StrEnum
from typing import Annotated

import msgspec

from econode.exec.formats.states import RunState

WAITING_MAX = 10_000
"""The most commands that one buyer may have waiting at one seller."""
MEMBERS_AT_ONCE = 1_000
ENTRIES_MAX = 5_000
NAME_CHARS_MAX = 100
PRICE_POINTS_MAX = 200
USAGE_STEPS_MAX = 60
FAILURES_MAX = 10
"""After so many failures and no success, a machine pauses its part of a sweep."""
PAUSE_SECONDS = 60
PREDECESSORS_MAX = 1_000
EDITED_MAX = 10_000
NO_BID = 100
RESERVE = 125
USUAL_BID = 200
BID_MAX = 1_000
"""These four are bids for a machine's next turn, as percentages of a command's rate."""

RunId = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
_Count = Annotated[int, msgspec.Meta(ge=0, le=1 << 50)]
_Text = Annotated[str, msgspec.Meta(max_length=200)]
_Key = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
_RunIds = Annotated[tuple[RunId, ...], msgspec.Meta(max_length=MEMBERS_AT_ONCE)]


class ArrayMember(msgspec.Struct, frozen=True):
    """One command of an array. Its `variables` and `manifest` are added to those of the order."""

    run: RunId
    argv: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1)]
    variables: dict[bytes, bytes]
    manifest: bytes


class Add(msgspec.Struct, frozen=True, tag="add"):
    """Adds commands to an array. After `is_last`, the sale ends with the last of its commands."""

    sale: RunId
    members: Annotated[tuple[ArrayMember, ...], msgspec.Meta(max_length=MEMBERS_AT_ONCE)]
    is_last: bool


class Withdraw(msgspec.Struct, frozen=True, tag="withdraw"):
    """Takes back those of these runs that are queued, and have never started."""

    runs: _RunIds


class Withdrawn(msgspec.Struct, frozen=True, tag="withdrawn"):
    """The runs that will never start at this seller, also after a crash."""

    runs: _RunIds


class Survey(msgspec.Struct, frozen=True, tag="survey"):
    """Asks for the states and the outcomes of many runs. The response is a `Surveyed`."""

    runs: _RunIds


class Pause(StrEnum):
    """Why a seller starts none of a sale's waiting runs, although it may have free cores."""

    FAULT = "fault"
    """The machine has just failed a run, as by a full disk or a broken environment."""
    FAILURES = "failures"
    """Many runs have failed, and none has succeeded."""
    FOLLOWS = "follows"
    """The sale waits for the files of other jobs."""


class SetPause(msgspec.Struct, frozen=True, tag="set-pause"):
    """Sets the time that is left of an array's pause for a fault or for failures, if it has one."""

    sale: RunId
    seconds: Annotated[int, msgspec.Meta(ge=0, le=PAUSE_SECONDS)]


class Follow(msgspec.Struct, frozen=True, tag="follow"):
    """Says what a sale that `follows` other jobs waits for. A higher `number` replaces a lower one.

    With `inherited`, the recipe of a manifest of changes, the sale starts now. With `after`, it
    starts when each of those jobs has that many successful runs at this seller; `edited` is then
    for `protocols.exec.chains.merge`. With neither, it waits for a further request.
    `base` replaces the first manifest of its order.
    """

    sale: RunId
    number: _Count
    base: bytes | None = None
    inherited: bytes | None = None
    after: Annotated[
        tuple[tuple[_Key, _Count], ...], msgspec.Meta(max_length=PREDECESSORS_MAX)
    ] = ()
    edited: Annotated[dict[bytes, bytes], msgspec.Meta(max_length=EDITED_MAX)] = {}


class Following(msgspec.Struct, frozen=True, tag="following"):
    """Whether a sale has its files. `conflict` names a path that keeps them from being merged."""

    has_begun: bool
    conflict: _Text = ""


class ListQueue(msgspec.Struct, frozen=True, tag="list-queue"):
    """Asks for the unfinished sales of all buyers, or only for the sender's."""

    is_own_only: bool = False
    wants_prices: bool = False


class StageCounts(msgspec.Struct, frozen=True):
    """The number of a sale's commands in each stage. Withdrawn ones are in none."""

    waiting: _Count = 0
    started: _Count = 0
    done: _Count = 0
    failed: _Count = 0


class QueueEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One unfinished sale. The amounts are those that each of its commands reserves.

    Only its buyer gets the `command` line, and more than the start of the `job`'s id.
    """

    buyer: _Key
    job: Annotated[bytes, msgspec.Meta(max_length=32)]
    command: _Text
    state: RunState
    reason: _Text
    age_ms: _Count
    cores: _Count
    borrows: bool
    memory_bytes: _Count
    gpus: _Count
    tally: StageCounts
    is_urgent: bool = False
    pause: Pause | None = None
    """With a pause, `reason` is about the waiting runs, even if others still run."""


class RatePoint(msgspec.Struct, frozen=True, array_like=True):
    """A seller's rate and load from `age_ms` ago until the next point."""

    age_ms: _Count
    rate: _Count
    load_percent: _Count


class QueueListing(msgspec.Struct, frozen=True, tag="queue"):
    """A seller's queue: the sender's sales, and then the others', each the oldest first."""

    cores: _Count
    free_cores: _Count
    entries: Annotated[tuple[QueueEntry, ...], msgspec.Meta(max_length=ENTRIES_MAX)]
    omitted: _Count = 0
    prices: Annotated[tuple[RatePoint, ...], msgspec.Meta(max_length=PRICE_POINTS_MAX)] = ()


class RunUsage(msgspec.Struct, frozen=True):
    """A run's CPU milliseconds and its peak memory in bytes, for each `step_ms` of `ran_ms`."""

    step_ms: Annotated[int, msgspec.Meta(ge=1, le=1 << 50)] = 1_000
    ran_ms: _Count = 0
    steps: Annotated[
        tuple[tuple[_Count, _Count], ...], msgspec.Meta(max_length=USAGE_STEPS_MAX)
    ] = ()


class Inspect(msgspec.Struct, frozen=True, tag="inspect"):
    """Asks for the state and the usage of one of the sender's runs."""

    run: RunId


class Inspection(msgspec.Struct, frozen=True, tag="inspection"):
    """A run's state and usage. It has no `state` if the seller does not have the run."""

    state: RunState | None = None
    usage: RunUsage = RunUsage()
