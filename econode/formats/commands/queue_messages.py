"""The requests about a seller's queue, and their responses.

They travel and are encoded like those of `messages`, and are safe to repeat.
A "sale" is one paid call: a single command, or an array of commands that share one order.
"""

from typing import Annotated

import msgspec

from econode.formats.commands.states import RunState

WAITING_MAX = 10_000
"""The most commands that one buyer may have waiting at one seller."""
MEMBERS_AT_ONCE = 1_000
ENTRIES_MAX = 5_000
NAME_CHARS_MAX = 100
PRICE_POINTS_MAX = 200
USAGE_STEPS_MAX = 60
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


class Member(msgspec.Struct, frozen=True):
    """One command of an array. Its `variables` and `manifest` are added to those of the order."""

    run: RunId
    argv: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1)]
    variables: dict[bytes, bytes]
    manifest: bytes


class Add(msgspec.Struct, frozen=True, tag="add"):
    """Adds commands to an array. After `is_last`, the sale ends with the last of its commands."""

    sale: RunId
    members: Annotated[tuple[Member, ...], msgspec.Meta(max_length=MEMBERS_AT_ONCE)]
    is_last: bool


class Withdraw(msgspec.Struct, frozen=True, tag="withdraw"):
    """Takes back those of these runs that are queued, and have never started."""

    runs: _RunIds


class Withdrawn(msgspec.Struct, frozen=True, tag="withdrawn"):
    """The runs that will never start at this seller, also after a crash."""

    runs: _RunIds


class ListQueue(msgspec.Struct, frozen=True, tag="list-queue"):
    """Asks for the unfinished sales of all buyers, or only for the sender's."""

    is_own_only: bool = False
    wants_prices: bool = False


class Tally(msgspec.Struct, frozen=True):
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
    tally: Tally
    is_urgent: bool = False


class PricePoint(msgspec.Struct, frozen=True, array_like=True):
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
    prices: Annotated[tuple[PricePoint, ...], msgspec.Meta(max_length=PRICE_POINTS_MAX)] = ()


class Usage(msgspec.Struct, frozen=True):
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
    usage: Usage = Usage()
