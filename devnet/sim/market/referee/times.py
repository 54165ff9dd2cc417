"""Checks simulated payments for run time.

It recomputes each bill from the log, and compares the billed times with those that really passed.

A fact is one record of the log. The seller (`executor`) and each checker report their run time, and
are billed for it. Codes such as A2 or W5 name the invariants of docs/development/testing.md.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil, floor

from crdt.facts import Awarded, Fact, Metered, Settled, TaskEnded, TaskOpened, WorkCommitted
from devnet.sim.market.referee.fold import MILLION, Breach


@dataclass
class _Job:
    """An open task. `times` are the reported run times in microseconds, capped by the time that
    passed in the log."""

    opened: TaskOpened
    escrow: int = 0
    executor: bytes = b""
    price: int = 0
    since_ms: int = 0
    times: dict[bytes, int] = field(default_factory=dict)
    bills: dict[bytes, int] = field(default_factory=dict)


class TimeReferee:
    """Checks the bills of a market whose sellers are all members, at most one of them dishonest.

    `rates` has each seller's price for run time, in millionths of a credit per second; sellers have
    no other price. The methods raise Breach on a violation.
    """

    def __init__(self, rates: Mapping[bytes, int]) -> None:
        self._rates = rates
        self._jobs = dict[bytes, _Job]()
        self._due = dict.fromkeys(rates, Fraction(0))
        self.billed = Counter[bytes]()
        """By party, the total of its bills in credits."""
        self.executed = 0
        """The total of the bills for running tasks, without those for checking them."""
        self.honest_us: dict[tuple[bytes, bytes], int] = {}
        """The true time of each honest party's run, by task and party."""

    def check(self, facts: Iterable[Fact], now_ms: int) -> None:
        for fact in facts:
            if isinstance(fact, TaskOpened):
                self._jobs[fact.task] = _Job(fact)
            if (job := self._jobs.get(fact.subject or b"")) is None:
                continue
            for move in fact.moves:
                job.escrow += move.amount * (move.target_bucket == "escrow")
                job.escrow -= move.amount * (move.source_bucket == "escrow")
            if job.escrow < 0:
                raise Breach("A2 recomputed", "a task pays more than its escrow")
            self._check_fact(job, fact, now_ms)

    def _check_fact(self, job: _Job, fact: Fact, now_ms: int) -> None:
        match fact:
            case Awarded():
                job.executor = fact.winner
                job.price = fact.price
                job.since_ms = now_ms
            case WorkCommitted():
                job.times[fact.party] = min(
                    fact.run_us or 0, (now_ms - job.since_ms + 2_000) * 1_000
                )
                job.since_ms = now_ms if fact.party == job.executor else job.since_ms
            case Metered():
                self._check_time(job, fact)
                self._check_bill(job, fact)
            case Settled() if fact.price != job.bills.get(fact.executor):
                raise Breach("A2 recomputed", f"{fact.price} is not the executor's bill")
            case TaskEnded():
                paid = {x.target: x.amount for x in fact.moves if x.target != job.opened.requester}
                due = {key: job.bills.get(key) for key in job.times if key != job.executor}
                if job.escrow or paid != {key: bill for key, bill in due.items() if bill != 0}:
                    raise Breach("A2 recomputed", "a checker is not paid its bill")
                del self._jobs[fact.task]

    def _check_time(self, job: _Job, fact: Metered) -> None:
        others = [run_us for key, run_us in job.times.items() if key != fact.party]
        due_us = job.times[fact.party]
        if len(others) > 1:
            due_us = min(due_us, 2 * max(others) + MILLION)
        if fact.run_us != due_us:
            raise Breach("A2 recomputed", f"{fact.run_us} us are billed instead of {due_us}")
        if fact.run_us < self.honest_us.get((fact.task, fact.party), 0):
            raise Breach("W4 checks pay", "an honest party is paid for less than its time")

    def _check_bill(self, job: _Job, fact: Metered) -> None:
        terms = job.opened.terms
        rate = Fraction(self._rates[fact.party], MILLION**2)
        quote = ceil(rate * (terms.run_us or 0) * (terms.items or 1))
        agreed = job.price
        most = max(job.opened.budget, terms.meter.price_max if terms.meter else 0)
        if fact.party != job.executor:
            fee = terms.check_fee or 0
            agreed = min(fee, quote)
            most = max(fee, terms.meter.fee_max if terms.meter else 0)
        own = Fraction(floor(rate * fact.run_us * MILLION), MILLION)
        due = min(own * agreed / quote, own + max(0, agreed - quote), Fraction(most))
        self._due[fact.party] += Fraction(floor(due * MILLION), MILLION)
        self.billed[fact.party] += fact.price
        self.executed += fact.price * (fact.party == job.executor)
        job.bills[fact.party] = fact.price
        if self.billed[fact.party] != floor(self._due[fact.party]):
            told = f"{self.billed[fact.party]} credits, {float(self._due[fact.party])} are due"
            raise Breach("A2 recomputed", f"a party's bills sum to {told}")
