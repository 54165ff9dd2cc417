"""Checks a simulated market after each batch, with code independent of the real rules.

It checks the invariants on auctions (A), credits (C) and work (W) of docs/development/testing.md.

Violations carry that page's codes, such as A2. A fact is one record of the log, and `fold` is the
state that the referee rebuilds from facts. Bids and results are sealed (committed by a hash) and
then opened (revealed). Room is a seller's free capacity.
"""

import hashlib
from collections.abc import Sequence
from fractions import Fraction
from typing import TYPE_CHECKING

from crdt.facts import (
    Awarded,
    BidCommitted,
    BiddingOpened,
    BidRevealed,
    BidsClosed,
    Fact,
    Paused,
    Slashed,
    Undecided,
    Unsold,
)
from crdt.subjects import TaskFact
from devnet.sim.market.leaders import SKEW_MS, WaitingOperation
from devnet.sim.market.referee.auctions import AuctionReferee
from devnet.sim.market.referee.blame import Blame
from devnet.sim.market.referee.fees import Fees
from devnet.sim.market.referee.fold import (
    MILLION,
    Breach,
    LogFold,
    LoggedTask,
    TaskRound,
    compute_weight,
    digest_of,
    list_flows,
)
from devnet.sim.market.referee.markets import Halts
from devnet.sim.market.referee.room import ROOM
from devnet.sim.market.referee.rounds import Rounds
from devnet.sim.market.referee.tasks import ResultReferee
from devnet.sim.market.referee.variables import VariableReferee
from devnet.sim.market.referee.votes import VoteReferee
from identity import cbor
from protocols.ledger.operations.operation import CommitBids, CommitWork, RevealBids, RevealWork
from protocols.ledger.state import EconomyState, OrderedOperation

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

VIOLATIONS_MAX = 20
RELOAD_POSITIONS = 16
"""The state is serialised and loaded again after every this many batches, to test that."""


class MarketReferee(ResultReferee):
    """Checks one market. Call `hear` with each operation of an honest party, and `check_batch` with
    each executed batch."""

    def __init__(self, world: MarketWorld) -> None:
        super().__init__(world, LogFold(world.state.parameters, world.plan.semantics))
        self.blame = Blame(world, self.fold, self._shown)
        self.rounds = Rounds(world, self.fold, self._failed)
        self.sales = AuctionReferee(world, self.fold)
        self.terms = VariableReferee(world, self.fold, self.sales)
        self.halts = Halts(world, self.fold)
        self.votes = VoteReferee(world, self.fold)
        fee = world.state.parameters.operation_fee
        self.fees = Fees(self.fold, fee, world.plan.semantics)
        self.violations: list[str] = []
        self._said: dict[tuple[str, bytes, int, bytes], int] = {}
        """For each honest party's commitment or reveal, the time from which all honest members had
        it, by (kind, task, round, party).
        """
        self._nonces: dict[bytes, int] = {}
        self._openings: dict[tuple[str, bytes, int, bytes], list[tuple[int, bytes]]] = {}
        for fact in world.log:
            self.fold.apply(fact)

    def report(self, invariant: str, detail: str) -> None:
        if len(self.violations) < VIOLATIONS_MAX:
            where = f"position {self.world.state.position}"
            self.violations.append(f"{invariant}: {detail} ({where})")

    def hear(self, waiting: WaitingOperation) -> None:
        """Record an operation that an honest party submitted, to check later that it was
        counted."""
        assert waiting.heard_ms is not None
        for part in (self.sales, self.terms):
            part.hear(waiting.signer, waiting.operation.body, waiting.heard_ms)
        for kind, task, round_ in list_words(waiting.operation.body):
            self._said.setdefault((kind, task, round_, waiting.signer), waiting.heard_ms)

    def check_batch(
        self, digest: bytes, operations: Sequence[OrderedOperation], facts: Sequence[Fact]
    ) -> None:
        """Check the facts of one batch, and the state after it."""
        counted = self._take_operations(operations)
        self.fees.fee = self.fold.rules.operation_fee
        for fact in facts:
            try:
                self._check(fact, digest)
                self.room.apply(fact)
                self.fold.apply(fact)
            except Breach as breach:
                self.report(*breach.args)
            except (KeyError, ValueError) as error:
                self.report("A2 recomputed", f"{type(fact).__name__} without {error!r}")
        state = self.world.state
        fold = self.fold
        try:
            self.fees.check_batch(counted, facts)
            self.blame.check_batch()
            self.room.check_batch()
        except Breach as breach:
            self.report(*breach.args)
        if dict(state.stake.balances()) != fold.list_balances() or fold.compute_total():
            self.report("C1 conserved", "the state's balances are not the log's")
        locked = sum(v for (_, bucket), v in fold.balances.items() if bucket == "locked")
        if locked != sum(fold.deposits.values()):
            self.report("A5 deposits end once", f"{locked} locked")
        if state.position % RELOAD_POSITIONS == 0:
            self._reload()

    def finish(self) -> None:
        """At the end of the simulation, check that no task, deposit or escrow is left open."""
        left = dict.fromkeys(("locked", "escrow"), 0)
        for (_, bucket), value in self.fold.balances.items():
            if bucket in left:
                left[bucket] += value
        try:
            self.halts.finish()
            self.rounds.finish()
        except Breach as breach:
            self.report(*breach.args)
        if any(left.values()) or self.fold.deposits or self.fold.jobs or self.terms.open:
            self.report("L5 nothing stays stuck", f"{left}, {len(self.fold.jobs)} tasks")

    # --- operations --------------------------------------------------------------------------

    def _take_operations(self, operations: Sequence[OrderedOperation]) -> list[OrderedOperation]:
        """Return the batch's operations that have their account's next nonce, and record the values
        that they reveal. All other operations have no effect.
        """
        counted = []
        for each in operations:
            nonce = self._nonces.get(each.signer, 0)
            if each.operation.nonce != nonce + 1:
                continue
            self._nonces[each.signer] = nonce + 1
            counted.append(each)
            body = each.operation.body
            self.sales.take_openings(each.signer, body)
            self.terms.take_openings(each.signer, body)
            self.votes.take_openings(each.signer, body)
            self.blame.take_openings(each.signer, body)
            if isinstance(body, RevealBids):
                for bid in body.bids:
                    key = ("bid", bid.task, bid.round, each.signer)
                    self._openings.setdefault(key, []).append((bid.price, bid.salt))
            else:
                self.take_openings(each.signer, body)
        return counted

    def _reload(self) -> None:
        """Dump the state, load it as another member would, and continue with the loaded copy."""
        world = self.world
        data = self.world.state.dump()
        loaded = EconomyState.load(
            data, world.genesis, world.committee, world.state.books.check_receipt
        )
        if loaded.dump() != data or loaded.books.agents != world.state.books.agents:
            self.report("S5 states agree", "a loaded state differs")
        world.state = loaded

    # --- facts -------------------------------------------------------------------------------

    def _check(self, fact: Fact, digest: bytes) -> None:
        for part in (self.halts, self.fees, self.room, self.rounds, self.blame):
            part.check(fact)
        match fact:
            case BiddingOpened():
                self._check_auction(fact)
            case BidCommitted():
                self._check_bid_deposit(fact)
            case BidRevealed():
                self._check_reveal(fact)
            case BidsClosed():
                if fact.seed != digest:
                    raise Breach("A2 recomputed", "a seed that is not of the closing batch")
                self._check_heard(fact.task, fact.round, "bid")
            case Awarded():
                self._check_heard(fact.task, fact.round, "reveal_bid")
                self._check_award(fact)
                self.start_lease(fact)
            case Unsold():
                self._check_unsold(fact)
            case Paused() | Slashed() | Undecided():
                self._check_honour(fact)
                self.check_work_fact(fact, digest)
            case TaskFact() if self.fold.is_voted_on(fact.task):
                if (blob := self.votes.check(fact, digest)) is not None:
                    self.accepted.add(blob)
            case _:
                self.check_work_fact(fact, digest)
                self.sales.check(fact, digest)
                self.terms.check(fact)

    def _check_auction(self, fact: BiddingOpened) -> None:
        job = self.fold.jobs[fact.task]
        bond_min = self.world.state.parameters.bond_min
        eligible = self.fold.list_fitting(bond_min, job)
        if not set(fact.bidders) <= set(eligible):
            raise Breach("A2 recomputed", "somebody is invited who may not bid")
        for bidder, weight in zip(fact.bidders, fact.weights_ppm, strict=True):
            score = self.fold.scores.get(bidder, 0)
            # The score is one quarter reputation, and three quarters a random draw.
            if job.under_v5:
                drawn = digest_of(b"weight", fact.task, fact.round.to_bytes(2, "big"), bidder)
                score = (score + 3 * (int.from_bytes(drawn[:8], "big") * MILLION >> 64)) // 4
            if weight not in map(
                compute_weight, self.fold.needs.list_scores(job.id, bidder, score)
            ):
                raise Breach("A2 recomputed", "a weight that is not the snapshot's")

    def _check_bid_deposit(self, fact: BidCommitted) -> None:
        """Check the deposit that a bid locks. It is a share of the task's budget, or from version 5
        of the rules on a hundredth of the minimum bond.
        """
        job = self.fold.jobs[fact.task]
        rules = self.world.state.parameters
        due = rules.bond_min // 100 if job.under_v5 else job.budget * rules.deposit_ppm // MILLION
        locked = list_flows(fact.moves).get((fact.bidder, "locked"), 0)
        if locked != (0 if fact.commitment is None else due):
            raise Breach("A5 deposits end once", f"a bid locks {locked}, {due} is right")

    def _check_reveal(self, fact: BidRevealed) -> None:
        """Check that a bid is revealed only after bidding has closed (A4), and matches its
        commitment."""
        round_ = self.get_round(fact.task, fact.round)
        if round_.seed is None:
            raise Breach("A4 no reveal before the close", fact.bidder.hex()[:8])
        committee = self.world.committee
        for price, salt in self._openings.get(("bid", fact.task, fact.round, fact.bidder), ()):
            who = [fact.task, fact.round, fact.bidder]
            content = ["econode/bid", committee.network, committee.id, *who, price, salt]
            seal = hashlib.sha256(cbor.encode(content)).digest()
            if price == fact.price and seal == round_.sealed.get(fact.bidder):
                return
        raise Breach("A3 committed before the close", f"{fact.bidder.hex()[:8]} opens another bid")

    def _check_heard(self, task: bytes, number: int, kind: str) -> None:
        """Check A1: if all honest members had an honest bid or reveal before the deadline, it was
        counted.
        """
        round_ = self.get_round(task, number)
        is_seal = kind == "bid"
        deadline_ms = round_.commit_deadline_ms if is_seal else round_.reveal_deadline_ms
        there = round_.sealed if is_seal else round_.opened
        for bidder in round_.weights:
            heard_ms = self._said.get((kind, task, number, bidder))
            if heard_ms is None or deadline_ms is None or bidder in there:
                continue
            if heard_ms <= deadline_ms - SKEW_MS:
                name = self.world.by_key[bidder].name
                raise Breach("A1 timely words count", f"{kind} of {name} is missing")

    def _check_award(self, fact: Awarded) -> None:
        """Check an award's winner and price (A2, A3). The price is found by search, so that a
        mistake in the real formula is not repeated here.
        """
        round_ = self.get_round(fact.task, fact.round)
        job = self.fold.jobs[fact.task]
        if round_.sealed.get(fact.winner) is None or round_.seed is None:
            raise Breach("A3 committed before the close", fact.winner.hex()[:8])
        bids = {
            bidder: price
            for bidder, price in round_.opened.items()
            if price <= round_.caps[bidder]
            and bidder not in self.fold.paused
            and self._may_hold(bidder, job)
        }
        if job.under_v5:
            bids = self._select_with_room(fact, job, bids)
        winner = find_winner(bids, round_, fact.task)
        if winner != fact.winner or fact.bid != bids[winner]:
            raise Breach("A2 recomputed", f"{fact.winner.hex()[:8]} wins")
        price = find_price(bids, round_, fact.task, winner, job.budget)
        if job.under_v5 and len(bids) == 1:
            price = bids[winner]
        if price != fact.price or price < fact.bid:
            raise Breach("A2 recomputed", f"paid {fact.price}, {price} is right")
        if job.requester == fact.winner:
            raise Breach("A2 recomputed", "the requester wins its own auction")
        self._check_deposits(fact, round_, fact.winner)
        if job.under_v5:
            self._check_task_deposit(fact)

    def _may_hold(self, key: bytes, job: LoggedTask) -> bool:
        """Whether the seller may be awarded one more task.

        From version 5 of the rules on, its limit grows with its bond. Tasks that are checked only
        by chance keep the fixed limit, `awards_active_max`.
        """
        cap = self.world.state.parameters.awards_active_max
        active = self.fold.active[key]
        if not job.under_v5:
            return active < cap
        held = (each for each in self.fold.jobs.values() if each.round.executor == key)
        sampled = (each for each in held if each.under_v5 and each.audit_ppm < MILLION)
        is_covered = job.audit_ppm == MILLION or len(list(sampled)) < cap
        return is_covered and active < self.fold.count_awards_max(key)

    def _select_with_room(
        self, fact: Awarded, job: LoggedTask, bids: dict[bytes, int]
    ) -> dict[bytes, int]:
        """Check that the award counted exactly the bids of sellers with room; return those bids."""
        counted = {bid.bidder for bid in fact.bids}
        for bidder in bids:
            least, most = self.room.count_room_for(bidder, job)
            if bidder in counted and most <= 0:
                name = self.world.by_key[bidder].name
                raise Breach(ROOM, f"the bid of {name} counts, although it has no room")
            if bidder not in counted and least > 0:
                raise Breach("A2 recomputed", "the bid of an agent with room does not count")
        return {bidder: price for bidder, price in bids.items() if bidder in counted}

    def _check_task_deposit(self, fact: Awarded) -> None:
        """Check the winner's deposit. From version 5 of the rules on it is a share of the price,
        whatever the budget.
        """
        locked = self.fold.deposits.get((fact.task, fact.winner), 0)
        due = fact.price * self.world.state.parameters.deposit_ppm // MILLION
        due = min(due, locked + self.fold.balances[fact.winner, "free"])
        locked += list_flows(fact.moves).get((fact.winner, "locked"), 0)
        if locked != due:
            raise Breach("A5 deposits end once", f"the winner locks {locked}, {due} is right")

    def _check_unsold(self, fact: Unsold) -> None:
        round_ = self.get_round(fact.task, fact.round)
        if round_.executor is not None:
            return
        self._check_heard(fact.task, fact.round, "bid" if round_.seed is None else "reveal_bid")
        self._check_deposits(fact, round_, None)

    def _check_deposits(
        self, fact: Awarded | Unsold, round_: TaskRound, winner: bytes | None
    ) -> None:
        """Check that losing bidders get their deposits back if they revealed their bids, and lose
        them otherwise; from version 8 of the rules on, only as much as the price.
        """
        price = fact.price if isinstance(fact, Awarded) else 0
        burned = {x.source: x.amount for x in fact.moves if x.target_bucket == "burned"}
        for move in fact.moves:
            if move.source_bucket != "locked":
                continue
            if move.source == winner == move.target and self.fold.jobs[fact.task].under_v5:
                continue  # see `_check_task_deposit`
            is_rest = move.target == move.source and burned.get(move.source, 0) == price
            if is_rest and self.world.state.books.rules.excused_lateness:
                continue
            has_opened = move.source in round_.opened
            due = move.source if has_opened else bytes(32)
            if move.source == winner or move.target != due:
                raise Breach("A5 deposits end once", f"{move.source.hex()[:8]} to a wrong place")

    def _check_honour(self, fact: Paused | Slashed | Undecided) -> None:
        """Check that no honest party is slashed, paused as late, or left with an undecided result.
        Honest parties respond in time wherever a task's terms allow that."""
        match fact:
            case Undecided() if self.fold.jobs[fact.task].mode != "exact":
                return
            case Undecided() if not self._could_agree(self.fold.jobs[fact.task], fact.executor):
                return
            case Paused() if self.room.is_hurried(fact.agent):
                return
            case Slashed(offender=key):
                invariant = "C5 nobody honest is slashed"
            case Paused(agent=key):
                invariant = "A1 timely words count"
            case Undecided(executor=key):
                invariant = "V2 honest work is accepted"
        party = self.world.by_key[key]
        if party.is_honest:
            raise Breach(invariant, f"{type(fact).__name__} {party.name}")

    def _could_agree(self, job: LoggedTask, executor: bytes) -> bool:
        """Whether the seller's result should have been confirmed: enough honest members could check
        it, and had no excuse for failing. A rejection of the input never has to be confirmed, since
        it may not have been picked for a check.
        """
        if self.world.plan.is_plain:
            return True
        if job.rejection is not None or self.is_excused(job, executor):
            return False
        bond_min = self.world.state.parameters.bond_min
        able = {executor, *self.fold.list_fitting(bond_min, job)}
        able = {key for key in able & set(self.fold.members) if self.world.by_key[key].is_honest}
        return sum(not self.is_excused(job, key) for key in able) >= max(2, self.fold.faults + 1)


def list_words(body: object) -> list[tuple[str, bytes, int]]:
    """The (kind, task, round) of each bid or result that an operation commits to or reveals."""
    match body:
        case CommitBids(bids):
            return [("bid", b.task, b.round) for b in bids if b.commitment is not None]
        case RevealBids(bids):
            return [("reveal_bid", b.task, b.round) for b in bids]
        case CommitWork(works):
            return [("work", w.task, w.round) for w in works if w.commitment is not None]
        case RevealWork(works):
            return [("reveal_work", w.task, w.round) for w in works]
    return []


def find_winner(bids: dict[bytes, int], round_: TaskRound, task: bytes) -> bytes:
    """The bidder whose price divided by its weight is lowest. A tie is broken by a hash of the
    round's seed. Raises ValueError if there are no bids.
    """
    return min(bids, key=lambda bidder: _rank(bidder, bids[bidder], round_, task))


def find_price(
    bids: dict[bytes, int], round_: TaskRound, task: bytes, winner: bytes, budget: int
) -> int:
    """The highest price within the budget with which the winner still wins, by bisection."""
    low = bids[winner]
    high = budget
    while low < high:
        middle = (low + high + 1) // 2
        if find_winner({**bids, winner: middle}, round_, task) == winner:
            low = middle
        else:
            high = middle - 1
    return low


def _rank(bidder: bytes, price: int, round_: TaskRound, task: bytes) -> tuple[Fraction, bytes]:
    assert round_.seed is not None
    return Fraction(price, round_.weights[bidder]), digest_of(round_.seed, task, bidder)
