"""The state of a task under way: its stage, bids, results and prices.

In names, `requester` is a task's buyer, `executor` the seller that runs it, and `verifiers` are its
checkers. To seal a bid or result is to commit to its hash; to open it is to reveal it.

A round is one attempt to auction and run a task. The lease is the time that the seller may take.
"Version" means the version of the rules.
"""

import hashlib
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from crdt.facts import Phase, TaskTerms, Verification
from crdt.facts.tasks import PackRoot
from identity import cbor
from protocols.ledger.checking import Checking, read_checking
from protocols.ledger.named_rules import Rules, get_rules
from protocols.ledger.sampling import Spot
from protocols.ledger.semantics import FIRST

Stage = Literal["queued"] | Phase

COMMIT_STAGES: tuple[Stage, ...] = ("lease", "work_commit", "extra_commit")
REVEAL_STAGES: tuple[Stage, ...] = ("work_reveal", "extra_reveal")


@dataclass(slots=True)
class CommittedBid:
    """A bidder's commitment in one round (None if it declined to bid), and its price once
    revealed."""

    commitment: bytes | None
    price: int | None = None
    is_busy: bool = False
    """True if the bidder declined because it had no free capacity."""


@dataclass(slots=True)
class CommittedWork:
    """A seller's or checker's commitment to its result (None for a failure), and the output's
    digest once revealed. A judge reveals a score instead.
    """

    commitment: bytes | None
    output: bytes | None = None
    output_bytes: int = 0
    score: int | None = None
    rejection: str | None = None
    """The code with which the input was rejected; `output` is then the digest of that code."""
    pack: PackRoot | None = None


@dataclass(slots=True)
class Answered:
    """A voting seller's commitment, its encrypted answers, and the answers once revealed."""

    seal: bytes
    hidden: bytes
    opened: bytes | None = None


class Reading(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """The prices and run time of one seller or checker, in a task that pays for the time used; see
    `metering.py`.

    `rate` is the price of a second and `fixed` the price for the input's size, both in millionths
    of a credit; `rate` is 0 for a flat price. For the run time that the task states, the party's
    formula gives `quote` credits and the party gets `agreed`. `is_guessed` is true if the party
    reported no time. `billed` is the final price, once known.
    """

    rate: int = 0
    fixed: int = 0
    quote: int = 1
    agreed: int = 0
    run_us: int = 0
    is_guessed: bool = False
    billed: int | None = None


class Pool(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """A bonus pool for a group of tasks, of which `open` have not ended. `winners` has the seller
    of each task that was graded excellent.
    """

    id: bytes
    requester: bytes
    amount: int
    open: int
    winners: tuple[bytes, ...] = ()


TaskOutcome = Literal["settled", "failed", "cancelled"]


@dataclass(slots=True)
class Task:
    """A task under way. Every field below `inventories` belongs to the present round.

    Amounts are credits, times agreed milliseconds. `number` counts tasks in the order they were
    opened and orders everything that falls due at the same time.
    """

    number: int
    id: bytes
    requester: bytes
    capability: bytes
    input: bytes
    input_bytes: int
    budget: int
    opened_ms: int
    deadline_ms: int
    escrow: int
    deposit: int
    verification: Verification = "exact"
    """How the result is checked; see `TaskOpened`."""
    terms: TaskTerms = field(default_factory=TaskTerms)
    draws_max: int = 0
    """How many checkers or judges the escrow can pay in one round."""
    bond_min: int = 0
    """The least bond of a seller that may work on the task."""
    pool: bytes | None = None
    round: int = 0
    failures: int = 0
    """The number of rounds that ended without a result. The task fails at `rounds_max`."""
    excluded: tuple[bytes, ...] = ()
    """Sellers that failed this task, ascending."""
    stage: Stage = "queued"
    stage_deadline_ms: int = 0
    overdue: bool = False
    queued_ms: int = 0
    """Since when the task is in the queue."""
    due_ms: int = 0
    """The agreed time at which the task next needs attention, such as a deadline."""
    waiting: dict[bytes, None] = field(default_factory=dict)
    """The accounts that must act next."""
    inventories: dict[bytes, tuple[bytes, ...]] = field(default_factory=dict)
    invited: dict[bytes, int] = field(default_factory=dict)
    """Bidders and their weights (ppm), ascending by key."""
    bids: dict[bytes, CommittedBid] = field(default_factory=dict)
    seed: bytes = bytes(32)
    """The digest of the batch that closed the commitments to bids; it seeds the award's
    tie-break."""
    executor: bytes | None = None
    price: int = 0
    awarded_ms: int = 0
    lease_ms: int = 0
    """When the lease ends."""
    committed_ms: int | None = None
    beat_ms: int = 0
    """When the seller was heard last: at its award, or its newest heartbeat."""
    progress_ppm: int = 0
    answer_ppm: int | None = None
    """The share of the price that the buyer accepted to pay; None until the buyer answers."""
    holders: tuple[bytes, ...] = ()
    """Members that hold the output, by their receipts, ascending."""
    verifiers: tuple[bytes, ...] = ()
    """All checkers and judges that were drawn in this round."""
    works: dict[bytes, CommittedWork] = field(default_factory=dict)
    away: tuple[bytes, ...] = ()
    """Sellers that reported their service unreachable, in any round; see `retries.py`."""
    keys: dict[bytes, bytes] = field(default_factory=dict)
    """The keys to an encrypted input, by the account that may read it; see `sealed.py`."""
    answers: dict[bytes, Answered] = field(default_factory=dict)
    """The answers of the sellers that vote; see `votes.py`."""
    semantics: int = FIRST
    """The version of the rules when the task was opened, which the task keeps until it ends. Tasks
    opened before version 5 have FIRST here."""
    declined: tuple[bytes, ...] = ()
    """The sellers that declined the task, ascending. They are not invited again while others may
    still bid; see `room.py`."""
    is_deserted: bool = False
    """The last check of the queue found no seller that could run the task."""
    checks_ms: int = 0
    """When the results of the checkers that were drawn last are due; see `checks.py`."""
    beats: dict[bytes, int] = field(default_factory=dict)
    """The time of the last heartbeat of each checker in the latest draw."""
    spot: Spot = field(default_factory=Spot)
    quotes: dict[bytes, int] = field(default_factory=dict)
    """The most that each invited seller may bid, where that is less than the budget."""
    stalled_by: tuple[bytes, ...] = ()
    """The bidders that the auction waited for when it stalled, ascending; see `room.py`."""
    opening: bytes = b""
    """From version 5 on, the digest of the signed operation that opened the task. It seeds the draw
    of bidders; see `room.py`."""
    key_fees: int = 0
    """Credits held in escrow, in addition to `escrow`, for the fees of the operations by which the
    buyer hands out the key to an encrypted input."""
    readings: dict[bytes, Reading] = field(default_factory=dict)
    """The prices and run times of the seller and the checkers, if the task `is_metered`."""
    checking: Checking = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        self.checking = read_checking(self.terms, self.verification)

    @property
    def rules(self) -> Rules[bool]:
        """The rules in force when the task was opened. Tasks do not record versions 2 to 4, so use
        `Books.rules` for the rules that those versions added."""
        return get_rules(self.semantics)

    @property
    def items(self) -> int:
        """How many inputs the task has: more than one if it is a pack."""
        return self.terms.items or 1

    @property
    def is_metered(self) -> bool:
        """Whether sellers with a price by time are paid for the time that they use."""
        return self.rules.paid_by_time and bool(self.terms.run_us) and not self.terms.votes

    @property
    def shown_price(self) -> int:
        """The price to display: the seller's bill for its time if there is one, else the awarded
        price."""
        reading = self.readings.get(self.executor or b"")
        if reading is None or not reading.rate:
            return self.price
        return reading.agreed if reading.billed is None else reading.billed

    @property
    def is_sampled(self) -> bool:
        """Whether the task is checked only by sample or by chance, so that a wrong result may go
        unnoticed. Always false before version 5."""
        return self.rules.covered_samples and bool(self.checking.get_sampled(self.terms))

    @property
    def delivers_files(self) -> bool:
        """Whether the members' storage receipts for the output must also cover the files that the
        output names. This applies only to work that may return files, and not to an encrypted
        output, which members cannot read."""
        may_return = bool(self.terms.files) or self.checking.returns_files
        return self.rules.delivered_files and may_return and not self.terms.sealed

    @property
    def has_open_lease(self) -> bool:
        """Whether a run may last until the deadline."""
        return self.rules.open_leases and not self.terms.lease_ms

    @property
    def result_due_ms(self) -> int:
        """The final deadline of the present stage, which heartbeats cannot extend."""
        if self.stage == "lease":
            return self.lease_ms + self.terms.grace_ms
        return self.checks_ms if self.needs_heartbeats else self.stage_deadline_ms

    @property
    def needs_heartbeats(self) -> bool:
        """Whether the awaited accounts must send heartbeats in the present stage (from version 5
        on)."""
        return self.rules.heartbeats and (self.stage == "delivery" or self.stage in COMMIT_STAGES)


def get_result(task: Task) -> tuple[bytes, int] | None:
    """The digest and size of the output that the task's seller revealed, or None."""
    work = task.works.get(task.executor) if task.executor is not None else None
    if work is None or work.output is None:
        return None
    return work.output, work.output_bytes


def compute_seat_price(task: Task) -> int:
    """The most that each voting seller of a voted task is paid; 0 for other tasks."""
    if task.terms.votes:
        return task.budget // task.terms.votes.seats_max
    return 0


def compute_task_id(
    network: bytes, committee: bytes, requester: bytes, nonce: int, index: int
) -> bytes:
    """The id of the task at `index` of its buyer's operation `nonce`. The id covers the committee,
    because each committee counts nonces separately.
    """
    content = ["econode/task", network, committee, requester, nonce, index]
    return hashlib.sha256(cbor.encode(content)).digest()
