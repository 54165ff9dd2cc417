"""Checks who is blamed in a simulated task, under version 5 of the rules.

It covers rejected inputs, fines, strikes (records of wrong results), and burned credits.

Sellers and checkers commit to their results, and then open (reveal) them. A party whose result is
outvoted is fined and gets a strike, which suspends its offer of that capability (task type). If it
offers that again and is wrong again, it is banned. A fact is one record of the log, and `fold` is
the state that the referee rebuilds from facts. Codes such as A2 or W5 name the invariants of
docs/development/testing.md.
"""

import hashlib
from collections import Counter
from typing import TYPE_CHECKING

from crdt.facts import (
    COMMON,
    Accepted,
    Awarded,
    Fact,
    InputRejected,
    Offered,
    Outvoted,
    Settled,
    Slashed,
    TaskEnded,
)
from crdt.subjects import TaskFact
from devnet.sim.market.parties.party import REJECTION
from devnet.sim.market.referee.fold import MILLION, Breach, LogFold, LoggedTask
from identity import cbor
from protocols.ledger.operations.operation import Offer, RevealWork

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

UNFINED = "W5 no sound seller is fined"
STRIKES = "W6 one strike, then a ban"

Result = tuple[bytes, int]
"""A result's digest and size."""
Shown = dict[tuple[bytes, int], dict[bytes, Result]]
"""The opened results, by task and round, and by party."""


def make_rejection(code: str) -> Result:
    """The result that a party opens when it rejects the input with this code."""
    return hashlib.sha256(cbor.encode(["econode/rejection", code])).digest(), 0


class Blame:
    """The part of the referee that judges who pays for a wrong result or a bad input. Its methods
    raise Breach. Call `check` with each fact before `fold.apply`."""

    def __init__(self, world: MarketWorld, fold: LogFold, shown: Shown) -> None:
        self.world = world
        self.fold = fold
        self._shown = shown
        self._strikes: dict[tuple[bytes, bytes], int | None] = {}
        """The strikes, by account and capability. Each value is the time at which the account
        offered the capability again, or None if it has not.
        """
        self._struck_ms: dict[tuple[bytes, bytes], int] = {}
        self._asked_again: set[tuple[bytes, bytes]] = set()
        self._rejections: set[Result] = set()
        self._result: dict[bytes, Result] = {}
        self._due: dict[tuple[bytes, bytes], type[Fact]] = {}
        """By task and party, the kind of punishment that must still follow in this batch."""

    def take_openings(self, signer: bytes, body: object) -> None:
        if isinstance(body, Offer):
            self._asked_again |= {(signer, id_) for id_ in body.again or ()}
        elif isinstance(body, RevealWork):
            self._rejections |= {make_rejection(w.rejection) for w in body.works if w.rejection}

    def check(self, fact: Fact) -> None:
        if isinstance(fact, Offered):
            self._check_offer(fact)
        elif isinstance(fact, Slashed) and fact.task is not None:
            job = self.fold.jobs.get(fact.task) or self.fold.done[fact.task]
            if job.under_v5 and self._due.pop((job.id, fact.offender), None) is not Slashed:
                raise Breach(STRIKES, f"{self._name(fact.offender)} is banned without a strike")
        elif isinstance(fact, TaskFact) and fact.task in self.fold.jobs:
            job = self.fold.jobs[fact.task]
            if job.under_v5 and job.mode != "votes":
                self._check_task_fact(fact, job)

    def _check_task_fact(self, fact: TaskFact, job: LoggedTask) -> None:
        match fact:
            case Accepted():
                self._list_due(job, (fact.output, fact.output_bytes))
            case InputRejected():
                self._check_rejection(fact, job)
            case Awarded():
                self._check_closed_bids(fact, job)
            case Outvoted():
                self._check_fine(fact, job)
            case Settled() if job.rejection is not None and not job.is_checked:
                raise Breach("A2 recomputed", "a rejection that nobody checked is graded")
            case Settled():
                self._check_unopened(fact, job)
            case TaskEnded() if job.rejection is not None and fact.outcome != "failed":
                raise Breach("A2 recomputed", f"a task with bad input is {fact.outcome}")
        for move in fact.moves:
            is_fine = move.target == COMMON and move.target_bucket == "burned"
            if not is_fine or move.source_bucket == "escrow":
                continue
            party = self.world.by_key[move.source]
            if party.is_honest and not (isinstance(fact, Outvoted) and party.drifts_on(job.input)):
                kind = type(fact).__name__
                raise Breach(UNFINED, f"{party.name} loses {move.amount} by {kind}")

    def check_batch(self) -> None:
        """At a batch's end, check that every wrong result that the batch exposed was punished, and
        that every task whose input was rejected has ended.
        """
        due = self._due
        self._due = {}
        for (_, party), kind in due.items():
            raise Breach(STRIKES, f"{self._name(party)} is not {kind.__name__.lower()}")
        if any(job.rejection is not None for job in self.fold.jobs.values()):
            raise Breach("A2 recomputed", "a task goes on after its input was rejected")

    def _check_rejection(self, fact: InputRejected, job: LoggedTask) -> None:
        shown = self._shown.get((job.id, fact.round), {})
        result = make_rejection(fact.code)
        if any(shown.get(key) != result for key in fact.parties):
            raise Breach("A2 recomputed", "a rejection that its parties did not open")
        if not fact.checked:
            if job.round.verifiers or fact.parties != (job.round.executor,):
                raise Breach("A2 recomputed", "a rejection is not left to its verifiers")
            return
        if len(set(fact.parties) & set(self.fold.members)) < max(2, self.fold.faults + 1):
            raise Breach("A2 recomputed", "a rejection that too few members found")
        if self.world.errands[job.input].flaw != "rejected" or fact.code != REJECTION.code:
            raise Breach("V1 the result is right", "a false rejection was accepted")
        self._list_due(job, result)

    def _list_due(self, job: LoggedTask, result: Result) -> None:
        """Record the punishments that are due once `result` is the task's accepted result.

        Each party that revealed another result is fined. It is banned instead if it had a strike
        and offered the capability again before this task was awarded, unless it only rejected the
        input. Nobody is punished if `result` is itself a rejection of the input.
        """
        self._result[job.id] = result
        for party, other in self._shown.get((job.id, job.round.number), {}).items():
            if other == result or result in self._rejections:
                continue
            renewed_ms = self._strikes.get((party, job.capability))
            is_repeated = renewed_ms is not None and renewed_ms <= job.round.awarded_ms
            is_banned = is_repeated and other not in self._rejections
            self._due[job.id, party] = Slashed if is_banned else Outvoted

    def _check_fine(self, fact: Outvoted, job: LoggedTask) -> None:
        party = fact.party
        round_ = job.round
        name = self._name(fact.party)
        if self._due.pop((job.id, party), None) is not Outvoted:
            raise Breach(STRIKES, f"{name} is outvoted without cause")
        opened = self._shown[job.id, fact.round][party]
        key = (party, job.capability)
        is_strike = opened not in self._rejections and key not in self._strikes
        told = (fact.capability, fact.output, fact.result, fact.strike)
        if told != (job.capability, opened[0], self._result[job.id][0], is_strike):
            raise Breach(STRIKES, f"the fine of {name} is described wrongly")
        if is_strike:
            self._strikes[key], self._struck_ms[key] = None, self.world.state.time_ms
            self._asked_again.discard(key)
        elif self.world.by_key[party].is_honest and round_.awarded_ms > self._struck_ms[key]:
            raise Breach(STRIKES, f"{name} is fined for work that began after its strike")
        due = 2 * round_.price * MILLION // job.audit_ppm
        if party in round_.verifiers:
            due = 2 * min(round_.price, job.fee)
        if fact.fine != min(due, self.fold.compute_fineable(party)):
            raise Breach("A2 recomputed", f"a fine of {fact.fine}, {due} is right")
        self._expect_fines(fact, {party: due})

    def _check_closed_bids(self, fact: Awarded, job: LoggedTask) -> None:
        """Check the fines of bidders that never revealed their bids. Fine and lost deposit together
        must equal the winning bid, or the minimum bond if that is less.
        """
        bond_min = self.world.state.parameters.bond_min
        round_ = job.round
        due = max(0, min(fact.bid, bond_min) - bond_min // 100)
        closed = [key for key, seal in round_.sealed.items() if seal and key not in round_.opened]
        self._expect_fines(fact, dict.fromkeys(closed, due))

    def _check_unopened(self, fact: Settled, job: LoggedTask) -> None:
        """Check the fine of a seller that does not reveal its result when it is picked for a check:
        the price, divided by the chance of being picked."""
        is_shown = fact.executor in self._shown.get((job.id, fact.round), {})
        is_due = job.round.verifiers and job.audit_ppm < MILLION and not is_shown
        due = job.round.price * MILLION // job.audit_ppm if is_due else 0
        self._expect_fines(fact, {fact.executor: due})

    def _expect_fines(self, fact: TaskFact, due: dict[bytes, int]) -> None:
        """Check that the fact burns exactly the fines in `due`, each capped at what its payer can
        pay. Burned deposits are not counted.
        """
        burned: Counter[bytes] = Counter()
        for move in fact.moves:
            if move.target_bucket == "burned" and move.source_bucket in ("free", "bonded"):
                burned[move.source] += move.amount
        if burned != Counter({k: min(v, self.fold.compute_fineable(k)) for k, v in due.items()}):
            fines = f"{sorted(burned.values())}, {sorted(due.values())} are right"
            raise Breach("A2 recomputed", f"{type(fact).__name__} fines {fines}")

    def _check_offer(self, fact: Offered) -> None:
        """Check that a capability with a strike is offered only if its seller explicitly renewed
        it."""
        for key in ((fact.agent, each.id) for each in fact.capabilities):
            if key in self._strikes and self._strikes[key] is None:
                if key not in self._asked_again:
                    raise Breach(STRIKES, f"{self._name(fact.agent)} offers in spite of a strike")
                self._strikes[key] = self.world.state.time_ms

    def _name(self, key: bytes) -> str:
        return self.world.by_key[key].name
