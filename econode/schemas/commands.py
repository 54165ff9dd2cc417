"""Requests and responses about commands."""

from typing import Annotated, Literal

import msgspec

from econode.schemas.base import Answer
from econode.schemas.jobs import RunStateName

ON_CHARS_MAX = 320
_WITNESSES_MAX = 32
_PeerId = Annotated[str, msgspec.Meta(max_length=64)]
_PeerIds = Annotated[tuple[_PeerId, ...], msgspec.Meta(max_length=_WITNESSES_MAX)]
_Passes = Annotated[int, msgspec.Meta(ge=1, le=100)]


class CommandBid(Answer, frozen=True):
    """A seller's quote for commands. `rate` is in credits for a second on one core, and `rank` is
    lower for a better seller. If it takes no command now, `obstacle` says why. `machine` is its
    processor architecture.

    `wait_s` is its estimate of the time until the start. `speed` is learnt from this account's
    runs. `reputation` is its score, and `loss` the share of lost, late or wrong runs; 0 to 1.

    `reader` says whether it is on the list of who may read the owner's work. `too_dear` says why
    its rate takes a new yes or a budget, if it does.
    """

    peer: str
    name: str | None
    obstacle: str
    cores: int = 0
    free_cores: int = 0
    memory_bytes: int = 0
    rate: float = 0.0
    rank: float = 0.0
    machine: str = ""
    idle_cores: int = 0
    wait_s: int = 0
    speed: float = 1.0
    reputation: float = 0.0
    loss: float = 0.0
    bytes_per_s: int = 0
    reader: Literal["listed", "unlisted", "removed"] = "listed"
    too_dear: str = ""


class CommandBids(Answer, frozen=True):
    """The quotes of the sellers that share their machines.

    `core_s` and `busy_cores` estimate the named command's size, by its last run. `on` repeats the
    request's choice of sellers, and `notes` name the parts of it that mean nobody.
    """

    bids: tuple[CommandBid, ...]
    core_s: float = 0.0
    busy_cores: float = 1.0
    on: str | None = None
    notes: tuple[str, ...] = ()


class CheckReport(Answer, frozen=True, forbid_unknown_fields=True):
    """The end of a job's check with this `number`. One without sellers only asks for their records.

    `passed` counts for each seller whose result was confirmed. The result of one that is `doubted`
    has differed, and one that is `blamed` was outvoted under equal conditions. With any token but
    the owner's, `passed` is ignored, and `blamed` counts as `doubted`.
    """

    number: Annotated[int, msgspec.Meta(ge=0, le=1 << 50)]
    passed: Annotated[dict[_PeerId, _Passes], msgspec.Meta(max_length=_WITNESSES_MAX)] = (
        msgspec.field(default_factory=dict)
    )
    doubted: _PeerIds = ()
    blamed: _PeerIds = ()


class SellerStanding(Answer, frozen=True):
    """A seller's record of checks. `owner` is the guest from whose invitations the seller stems, or
    this node for one of its own machines. Sellers with one `owner` do not confirm each other."""

    peer: str
    owner: str
    passed: int
    suspect: bool


class CheckStanding(Answer, frozen=True):
    """The records of the sellers that could check a command."""

    sellers: tuple[SellerStanding, ...]


class CommandLog(Answer, frozen=True):
    """The end of a command's output, as plain text. `phase` says what the command waits for."""

    text: str
    phase: str


class CommandUsage(Answer, frozen=True):
    """A command's mean busy `cores` and its peak memory, for each `step_ms` of its run time.

    The seller measures them. If they are unknown, `obstacle` says why.
    """

    obstacle: str
    step_ms: int = 0
    ran_ms: int = 0
    cores: tuple[float, ...] = ()
    memory_bytes: tuple[int, ...] = ()


class MachinePrice(Answer, frozen=True):
    """A machine's `rate` in credits for a second on one core, from `time_ms` until the next entry.

    `load` is the cores that are used or waited for, as a multiple of the machine's.
    """

    time_ms: int
    rate: float
    load: float


class QueuedJob(Answer, frozen=True):
    """An unfinished job at one machine. `name` is its buyer's.

    `waiting` and `started` count its commands, and each of them reserves the given amounts. One
    that `borrows` also uses idle cores. Only the buyer and the machine's owner get the `command`
    line and the whole id. `waits` says why it does not move. A job on this machine is `stopping`
    from its cancellation until its commands have ended.
    """

    job: str
    buyer: str
    name: str | None
    command: str | None
    state: RunStateName
    waits: str
    age_ms: int
    cores: int
    borrows: bool
    memory_bytes: int
    gpus: int
    waiting: int
    started: int
    urgent: bool = False
    stopping: bool = False


class MachineQueue(Answer, frozen=True):
    """One machine's jobs, the oldest first. If they are unknown, `obstacle` says why."""

    peer: str
    name: str | None
    obstacle: str
    cores: int = 0
    free_cores: int = 0
    jobs: tuple[QueuedJob, ...] = ()
    omitted: int = 0
    prices: tuple[MachinePrice, ...] = ()


class Queues(Answer, frozen=True):
    """The queue of this machine, and those of the partners that share theirs."""

    own: MachineQueue
    sellers: tuple[MachineQueue, ...]


class JobCover(Answer, frozen=True):
    """For how long this account's detached commands at the job's sellers can work without this
    node, at their highest rate. `lasts_ms` is null if they are covered to their end."""

    lasts_ms: int | None
