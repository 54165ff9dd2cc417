"""What an agent (a node's seller and checker) knows from its own runs, beyond the ledger state."""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field

from crdt.facts.tasks import PackRoot
from protocols.agents import spot
from protocols.agents.workload import CapabilityLoad
from protocols.auction.commit_reveal import compute_rejection_digest


@dataclass(frozen=True, slots=True)
class HeldOutput:
    """A result that the agent holds: SHA-256 and size of its bytes, and the root of a pack's items.
    `run_us` is how long the run took, 0 if that is not known."""

    digest: bytes
    size_bytes: int
    pack: PackRoot | None = None
    run_us: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class RunFailure:
    """A failed run: the capability gave no result. `reason` is one word."""

    reason: str


@dataclass(frozen=True, slots=True)
class InputRejection:
    """The capability rejected its input; `code` is the same on every honest machine."""

    code: str

    @property
    def digest(self) -> bytes:
        return compute_rejection_digest(self.code)

    @property
    def size_bytes(self) -> int:
        return 0


Outcome = HeldOutput | InputRejection | RunFailure
Outcomes = Mapping[bytes, Outcome]
"""The outcomes of the agent's runs, by task."""


@dataclass(frozen=True, slots=True)
class Findings:
    """What an agent knows beyond the committed state.

    - `scores`: its scores as a judge, by task and round.
    - `receipts`: members' receipts for the results that it delivers, by task.
    - `beats`: the progress (ppm) of each task whose heartbeat is due now.
    - `away`: capabilities that cannot run now, for which it does not bid.
    - `answers`: its answers to voted tasks, packed by `protocols/tasks/votes/answers.py`.
    - `loads`: the workload of each capability; without an entry it bids on everything.
    - `samples`: its results in spot checks, by `spot.make_run_key`.
    - `undelivered`: tasks whose returned files the members did not accept.
    - `bids`, `undecided`: the bids that the owner's code has set or still owes, by task and round.
    """

    scores: Mapping[tuple[bytes, int], int | RunFailure] = field(default_factory=dict)
    receipts: Mapping[bytes, tuple[bytes, ...]] = field(default_factory=dict)
    beats: Mapping[bytes, int] = field(default_factory=dict)
    away: frozenset[bytes] = frozenset()
    answers: Mapping[tuple[bytes, int], bytes | RunFailure] = field(default_factory=dict)
    loads: Mapping[bytes, CapabilityLoad] = field(default_factory=dict)
    samples: Mapping[spot.RunName, spot.SpotSample | RunFailure] = field(default_factory=dict)
    undelivered: frozenset[bytes] = frozenset()
    bids: Mapping[tuple[bytes, int], int | None] = field(default_factory=dict)
    undecided: Container[tuple[bytes, int]] = ()


NOTHING_ELSE = Findings()
