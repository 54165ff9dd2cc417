"""Rebuilds balances, sellers and scores from a committee's log, independently of the real code.

It reads only facts (the log's records), as anybody with the log can. The simulator's referee
recomputes results from it.

An account's credits lie in buckets (free, bonded, locked, escrow and others), and each fact lists
the moves between them. A task is auctioned in rounds (attempts); a capability is a task type. In
names, `agent` is a seller, `executor` the seller that runs a task, `verifier` a checker, and
`requester` a buyer. Codes such as A2 or W5 name the invariants of docs/development/testing.md.
"""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import (
    COMMON,
    Accepted,
    AgreementCancelled,
    AnswersCounted,
    Awarded,
    BidCommitted,
    BiddingOpened,
    BidRevealed,
    BidsClosed,
    EpochBegan,
    Fact,
    InputRejected,
    Minted,
    Move,
    NotReproduced,
    Offered,
    OfferedQuote,
    Outvoted,
    Paused,
    Settled,
    Slashed,
    Snapshot,
    SpotChecked,
    TaskEnded,
    TaskOpened,
    TermBegan,
    Unbonded,
    UnbondingBegan,
    Undecided,
    Unsold,
    WorkFailed,
)
from crdt.facts.amendments import RulesAmended
from crdt.facts.auctions import (
    AuctionBegan,
    AuctionBidCommitted,
    AuctionEnded,
    BidPlaced,
    DeliveryEnded,
)
from devnet.sim.market.referee.needs import NeedsFold
from protocols.genesis import Parameters

MILLION = 1_000_000
WORK_SINCE = 5
HURRIED_MS = 3_000
"""The shortest lease (time for a run) or heartbeat interval that an honest party can be sure to
meet. A primary can shorten any period by 1.2 s through the times that it proposes, and a heartbeat
is sent after half its interval.
"""
PLACES = ("task", "auction", "variable")
"""The names of the fields in which a fact says which task, auction or variable a deposit is for."""
LOCKING = (BidCommitted, AuctionBegan, AuctionBidCommitted, BidPlaced, AuctionEnded, TermBegan)
"""The facts that may lock deposits. `AuctionEnded` is among them because under old rules a Dutch
auction locks its winner's deposit as it ends.
"""
PARTLY = (AuctionEnded, DeliveryEnded)
"""The facts that may release only a part of a deposit: an auction's seller has one part for each
award. `auctions.AuctionReferee` checks the amounts.
"""


class Breach(Exception):
    """A violated invariant. Its arguments are the invariant's name and a description of
    the case.
    """


@dataclass
class TaskRound:
    """The referee's record of a task's current round, built from the log."""

    number: int = 0
    weights: dict[bytes, int] = field(default_factory=dict)
    commit_deadline_ms: int = 0
    reveal_deadline_ms: int | None = None
    sealed: dict[bytes, bytes | None] = field(default_factory=dict)
    opened: dict[bytes, int] = field(default_factory=dict)
    seed: bytes | None = None
    executor: bytes | None = None
    price: int = 0
    awarded_ms: int = 0
    lease_deadline_ms: int = 0
    verifiers: tuple[bytes, ...] = ()
    busy: set[bytes] = field(default_factory=set)
    """Sellers that declined to bid for lack of capacity."""
    failed: set[bytes] = field(default_factory=set)
    """Parties that reported a failure."""
    caps: dict[bytes, int] = field(default_factory=dict)
    """The most that each invited seller may bid."""


@dataclass
class LoggedTask:
    """An open task, according to the log."""

    id: bytes
    requester: bytes
    budget: int
    input: bytes
    deadline_ms: int
    escrow: int
    mode: str = "exact"
    capability: bytes = b""
    audit_ppm: int = MILLION
    round: TaskRound = field(default_factory=TaskRound)
    past: set[int] = field(default_factory=set)
    under_v5: bool = False
    """Whether it was opened under version 5 of the rules, or a later one."""
    fee: int = 0
    """The fee of each checker or judge."""
    lease_ms: int = 0
    """The time that the task's terms allow the seller; 0 if they set none."""
    beat_ms: int = 0
    """The longest allowed time between two heartbeats; 0 if the task needs none."""
    failures: int = 0
    """The number of rounds that ended without a result and count towards the limit."""
    items: int = 1
    is_spot: bool = False
    panel: int = 3
    is_decided: bool = False
    rejection: str | None = None
    is_checked: bool = False
    """Whether checkers confirmed the seller's rejection of the input (`rejection`)."""
    input_bytes: int = 0
    rules: Parameters = field(default_factory=Parameters)
    """The parameters that were in force when the task was opened."""

    @property
    def is_hurried(self) -> bool:
        """Whether the task's lease or heartbeat interval is too short to be met reliably."""
        return any(0 < time_ms < HURRIED_MS for time_ms in (self.lease_ms, self.beat_ms))


class LogFold:
    """The state rebuilt by applying every fact in order. Raises Breach if the log contradicts
    itself."""

    def __init__(self, rules: Parameters | None = None, semantics: int = 1) -> None:
        self.rules = rules or Parameters()
        self.semantics = semantics
        self.balances: defaultdict[tuple[bytes, str], int] = defaultdict(int)
        self.members: tuple[bytes, ...] = ()
        self.offers: dict[bytes, set[bytes]] = {}
        """The capabilities of each seller."""
        self.quotes: dict[bytes, dict[bytes, OfferedQuote]] = {}
        """The quoted prices, by seller and capability."""
        self.needs = NeedsFold()
        self.paused: set[bytes] = set()
        self.banned: set[bytes] = set()
        self.leaving: defaultdict[bytes, int] = defaultdict(int)
        self.active: defaultdict[bytes, int] = defaultdict(int)
        self.jobs: dict[bytes, LoggedTask] = {}
        self.done: dict[bytes, LoggedTask] = {}
        """Tasks that have ended."""
        self.inputs: dict[bytes, bytes] = {}
        self.ended: dict[bytes, str] = {}
        self.scores: dict[bytes, int] = {}
        self.deposits: dict[tuple[bytes, bytes], int] = {}
        """The locked deposits, by (task, account); auctions and variables have their id in place of
        a task's.
        """
        self.offences: set[bytes] = set()
        self.graded: set[tuple[bytes, int]] = set()

    # --- credits -----------------------------------------------------------------------------

    def apply(self, fact: Fact) -> None:
        self._move(fact)
        handler = getattr(self, f"_on_{type(fact).__name__.lower()}", None)
        self._end_deposits(fact)
        if handler is not None:
            handler(fact)

    def _move(self, fact: Fact) -> None:
        for move in fact.moves:
            if move.amount < 0 or (move.source_bucket == "minted") != isinstance(fact, Minted):
                raise Breach("C1 conserved", f"{type(fact).__name__} moves {move}")
            source = (move.source, move.source_bucket)
            if move.source_bucket == "minted":
                self.balances[source] += move.amount
            else:
                self.balances[source] -= move.amount
                if self.balances[source] < 0:
                    raise Breach("C2 nothing negative", f"{source[0].hex()[:8]} {source[1]}")
            self.balances[move.target, move.target_bucket] += move.amount
            is_burnt_bond = move.source_bucket == "bonded" and move.target == COMMON
            if is_burnt_bond and not isinstance(fact, Slashed) and not self._may_fine(fact):
                raise Breach("C5 bonds burn for offences alone", type(fact).__name__)

    def _may_fine(self, fact: Fact) -> bool:
        """Whether the fact may take a fine from a bond. `blame.Blame` checks the amounts."""
        return isinstance(fact, Outvoted | Settled | Awarded) and self.jobs[fact.task].under_v5

    def list_balances(self) -> dict[tuple[bytes, str], int]:
        return {key: value for key, value in self.balances.items() if value}

    def compute_total(self) -> int:
        """The sum of all balances minus all credits ever minted. It is 0 if credits are
        conserved.
        """
        sums: defaultdict[str, int] = defaultdict(int)
        for (_, bucket), value in self.balances.items():
            sums[bucket] += value
        return sum(sums.values()) - 2 * sums["minted"]

    def compute_wealth(self, account: bytes) -> int:
        buckets = ("free", "bonded", "locked", "escrow", "transit")
        return sum(self.balances[account, bucket] for bucket in buckets)

    def compute_fineable(self, account: bytes) -> int:
        """The most that a fine can take from the account: its free credits, and the part of its
        bond that it is not withdrawing.
        """
        bond = self.balances[account, "bonded"] - self.leaving[account]
        return self.balances[account, "free"] + bond

    def count_awards_max(self, account: bytes) -> int:
        """How many tasks a seller may hold at once from version 5 on: `awards_active_max` for each
        minimum bond that it has, up to 64."""
        bond = self.balances[account, "bonded"] - self.leaving[account]
        bonds = bond // self.rules.bond_min if self.rules.bond_min else 1
        return min(64, self.rules.awards_active_max * max(1, bonds))

    def is_voted_on(self, task: bytes) -> bool:
        """Whether the task is open, and its result is decided by a vote of several sellers."""
        return task in self.jobs and self.jobs[task].mode == "votes"

    # --- deposits: A5 ------------------------------------------------------------------------

    def _end_deposits(self, fact: Fact) -> None:
        """Track the deposits that the fact locks and releases. Check that each is locked only once,
        and is released in full by a fact about the same task or auction.
        """
        came: defaultdict[bytes, int] = defaultdict(int)
        went: defaultdict[bytes, int] = defaultdict(int)
        for move in fact.moves:
            if move.target_bucket == "locked":
                came[move.target] += move.amount
            if move.source_bucket == "locked":
                went[move.source] += move.amount
        if isinstance(fact, Awarded) and self.jobs[fact.task].under_v5:
            self._adjust_deposit(fact, came.pop(fact.winner, 0) - went.pop(fact.winner, 0))
        if came and not isinstance(fact, LOCKING):
            raise Breach("A5 deposits end once", f"{type(fact).__name__} locks")
        task: bytes = next(
            (getattr(fact, name) for name in PLACES if hasattr(fact, name)),
            b"",
        )
        for account, amount in came.items():
            if (task, account) in self.deposits:
                raise Breach("A5 deposits end once", "locked twice")
            self.deposits[task, account] = amount
        for account, amount in went.items():
            mine = [deposit for deposit in self.deposits if deposit[1] == account]
            if isinstance(fact, Slashed):
                places = [deposit for deposit in mine if self._is_bidding(deposit[0])]
            else:
                places = [deposit for deposit in mine if deposit[0] == task]
            if isinstance(fact, PARTLY) and self.deposits.get((task, account), 0) > amount:
                self.deposits[task, account] -= amount
                continue
            held = sum(self.deposits.pop(deposit) for deposit in places)
            if held != amount:
                raise Breach("A5 deposits end once", f"{amount} leave, {held} were locked")

    def _adjust_deposit(self, fact: Awarded, change: int) -> None:
        """Apply `change` to the winner's deposit, as the award turns its deposit for bidding into
        one for running the task.
        """
        deposit = self.deposits.pop((fact.task, fact.winner), 0) + change
        if deposit:
            self.deposits[fact.task, fact.winner] = deposit

    def _is_bidding(self, task: bytes) -> bool:
        return task in self.jobs and self.jobs[task].round.executor is None

    # --- agents and tasks --------------------------------------------------------------------

    def _on_minted(self, fact: Minted) -> None:
        if fact.founder:
            self.members += (fact.account,)
            self.scores[fact.account] = 4 * MILLION * MILLION // (5 * MILLION)

    def _on_epochbegan(self, fact: EpochBegan) -> None:
        self.members = fact.members
        self.semantics = fact.semantics

    @property
    def faults(self) -> int:
        """The number f of faulty members that the current committee tolerates."""
        return (len(self.members) - 1) // 3

    def _on_offered(self, fact: Offered) -> None:
        self.offers[fact.agent] = {each.id for each in fact.capabilities}
        self.quotes[fact.agent] = {each.capability: each for each in fact.quotes or ()}
        self.paused.discard(fact.agent)
        self.needs.offers[fact.agent] = fact

    def _on_outvoted(self, fact: Outvoted) -> None:
        if fact.strike:
            self.offers[fact.party].discard(fact.capability)

    def _on_paused(self, fact: Paused) -> None:
        self.paused.add(fact.agent)

    def _on_unbondingbegan(self, fact: UnbondingBegan) -> None:
        self.leaving[fact.account] += fact.amount

    def _on_unbonded(self, fact: Unbonded) -> None:
        self.leaving[fact.account] -= fact.amount

    def _on_slashed(self, fact: Slashed) -> None:
        if fact.offence in self.offences:
            raise Breach("C4 one slash an offence", fact.offender.hex()[:8])
        self.offences.add(fact.offence)
        self.banned.add(fact.offender)
        self.leaving[fact.offender] = 0
        for job in self.jobs.values():
            if job.round.executor is None:
                job.round.opened.pop(fact.offender, None)
                job.round.sealed.pop(fact.offender, None)

    def _on_snapshot(self, fact: Snapshot) -> None:
        self.scores |= {score.agent: score.score_ppm for score in fact.scores}

    def _on_rulesamended(self, fact: RulesAmended) -> None:
        self.rules = replace(self.rules, **{x.name: x.value for x in fact.amendment.values})

    def _on_taskopened(self, fact: TaskOpened) -> None:
        self.inputs[fact.task] = fact.input
        self.needs.tasks[fact.task] = fact
        escrow = sum(m.amount for m in fact.moves if m.target_bucket == "escrow")
        terms = fact.terms
        under_v5 = self.semantics >= WORK_SINCE
        share = fact.budget * self.rules.verifier_fee_ppm // MILLION
        self.jobs[fact.task] = LoggedTask(
            fact.task,
            fact.requester,
            fact.budget,
            fact.input,
            fact.deadline_ms,
            escrow,
            fact.verification,
            fact.capability,
            terms.audit_ppm,
            under_v5=under_v5,
            rules=self.rules,
            input_bytes=fact.input_bytes,
            fee=share if terms.check_fee is UNSET else terms.check_fee,
            lease_ms=terms.lease_ms,
            items=terms.items or 1,
            is_spot=bool(terms.checks),
            panel=terms.panel,
            beat_ms=terms.heartbeat_ms or (self.rules.work_phase_ms if under_v5 else 0),
        )

    def _on_biddingopened(self, fact: BiddingOpened) -> None:
        job = self.jobs[fact.task]
        if fact.round in job.past or job.round.executor is not None:
            raise Breach("A2 recomputed", "a round that was there before")
        job.past.add(fact.round)
        weights = dict(zip(fact.bidders, fact.weights_ppm, strict=True))
        job.round = TaskRound(fact.round, weights, fact.deadline_ms)
        job.round.caps = {key: self.compute_cap(key, job) for key in fact.bidders}

    def compute_cap(self, key: bytes, job: LoggedTask) -> int:
        """The most that the seller may bid for the task: the price that it advertises for such an
        input. It is the task's budget if the seller advertises none, or before version 5 of the
        rules.
        """
        quote = self.quotes.get(key, {}).get(job.capability)
        if quote is None or not job.under_v5:
            return job.budget
        size = job.input_bytes
        # Take the mean size of one input. A task with several has a header of 20 bytes, and 4 more
        # for each input's length.
        if job.items > 1:
            size = max(0, (size - 20 + job.items - 1) // job.items - 4)
        cost = quote.base + quote.per_kib * ((size + 1_023) // 1_024)
        cost += quote.per_mib * (size // 1_024**2)
        cost += quote.per_second * max(0, (job.lease_ms + 999) // 1_000 - 15)
        return job.items * max(1, cost * (MILLION + quote.margin_ppm) // MILLION)

    def _on_bidcommitted(self, fact: BidCommitted) -> None:
        round_ = self.jobs[fact.task].round
        round_.sealed[fact.bidder] = fact.commitment
        if fact.commitment is None and fact.slots:
            round_.busy.add(fact.bidder)

    def _on_workfailed(self, fact: WorkFailed) -> None:
        self.jobs[fact.task].round.failed.add(fact.party)

    def _on_accepted(self, fact: Accepted) -> None:
        self.jobs[fact.task].is_decided = True

    def _on_notreproduced(self, fact: NotReproduced) -> None:
        self.jobs[fact.task].is_decided = True

    def _on_inputrejected(self, fact: InputRejected) -> None:
        job = self.jobs[fact.task]
        job.is_decided = True
        job.rejection = fact.code
        job.is_checked = fact.checked

    def _on_bidsclosed(self, fact: BidsClosed) -> None:
        round_ = self.jobs[fact.task].round
        round_.seed = fact.seed
        round_.reveal_deadline_ms = fact.deadline_ms

    def _on_bidrevealed(self, fact: BidRevealed) -> None:
        self.jobs[fact.task].round.opened[fact.bidder] = fact.price

    def _on_awarded(self, fact: Awarded) -> None:
        self.needs.note_award(fact.task, fact.winner)
        round_ = self.jobs[fact.task].round
        round_.executor = fact.winner
        round_.price = fact.price
        round_.lease_deadline_ms = fact.deadline_ms
        self.active[fact.winner] += 1

    def _end_agreement(self, task: bytes, number: int, *, counts: bool = True) -> None:
        round_ = self.jobs[task].round
        self.jobs[task].failures += counts and not self.jobs[task].is_decided
        if round_.executor is not None:
            self.active[round_.executor] -= 1
            round_.executor = None
        if (task, number) in self.graded:
            raise Breach("A5 one end of an agreement", f"round {number}")
        self.graded.add((task, number))

    def _on_settled(self, fact: Settled) -> None:
        self._pay(fact)
        self._end_agreement(fact.task, fact.round)

    def _on_answerscounted(self, fact: AnswersCounted) -> None:
        self._pay(fact)

    def _on_spotchecked(self, fact: SpotChecked) -> None:
        self._pay(fact)

    def _on_agreementcancelled(self, fact: AgreementCancelled) -> None:
        self._pay(fact)
        self._end_agreement(fact.task, fact.round)

    def _on_undecided(self, fact: Undecided) -> None:
        self._end_agreement(fact.task, fact.round)

    def _on_unsold(self, fact: Unsold) -> None:
        self._end_agreement(fact.task, fact.round, counts=not fact.busy)

    def _on_taskended(self, fact: TaskEnded) -> None:
        self._pay(fact)
        job = self.done[fact.task] = self.jobs.pop(fact.task)
        if job.escrow:
            raise Breach("A5 escrow ends once", f"{job.escrow} of a task stay")
        if fact.task in self.ended:
            raise Breach("A5 escrow ends once", "a task ends twice")
        self.ended[fact.task] = fact.outcome

    def _pay(
        self, fact: Settled | TaskEnded | AgreementCancelled | AnswersCounted | SpotChecked
    ) -> None:
        job = self.jobs[fact.task]
        for move in fact.moves:
            if move.source_bucket == "escrow":
                if move.source != job.requester:
                    raise Breach("A5 escrow ends once", "somebody else's escrow")
                job.escrow -= move.amount

    def list_fitting(self, bond_min: int, job: LoggedTask) -> list[bytes]:
        """The sellers that may run or check the task, sorted by key."""
        eligible = self.list_eligible(bond_min, job.requester, job.capability)
        return [key for key in eligible if self.needs.admits(key, job.id)]

    def list_eligible(
        self, bond_min: int, requester: bytes, capability: bytes | None = None
    ) -> list[bytes]:
        """The sellers that may work for the buyer `requester`, sorted by key. They must offer
        `capability`, or with None any capability.
        """
        return [
            key
            for key, offers in sorted(self.offers.items())
            if (offers if capability is None else capability in offers)
            and key != requester
            and key not in self.banned
            and self.balances[key, "bonded"] - self.leaving[key] >= bond_min
        ]


def compute_weight(score_ppm: int) -> int:
    return 950_000 + score_ppm * 50_000 // MILLION


def list_flows(moves: Iterable[Move]) -> dict[tuple[bytes, str], int]:
    """The net change of each (account, bucket) by these moves, leaving out fees."""
    flows: Counter[tuple[bytes, str]] = Counter()
    for move in moves:
        if move.target_bucket != "treasury":
            flows[move.source, move.source_bucket] -= move.amount
            flows[move.target, move.target_bucket] += move.amount
    return {bucket: amount for bucket, amount in flows.items() if amount}


def digest_of(*parts: bytes) -> bytes:
    return hashlib.sha256(b"".join(parts)).digest()


def fold(facts: Iterable[Any]) -> LogFold:
    """The state rebuilt from a whole log."""
    made = LogFold()
    for fact in facts:
        made.apply(fact)
    return made
