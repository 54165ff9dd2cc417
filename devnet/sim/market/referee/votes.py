"""Checks simulated votes on results: the voters drawn, their answers, the outcome and the payments.

It recomputes them with exact fractions, independently of the real code.

Voters seal their answers (commit by a hash), and then open (reveal) them. A fact is one record of
the log, and `fold` is the state that the referee rebuilds from facts. Codes such as A2 or W5 name
the invariants of docs/development/testing.md.
"""

import hashlib
from collections import Counter
from fractions import Fraction
from typing import TYPE_CHECKING

from crdt.facts import COMMON, Fact, VerifiersDrawn, WorkCommitted
from crdt.facts.votes import AnswersCounted, AnswersOpened
from devnet.sim.market.parties.voting import TERMS, make_truth
from devnet.sim.market.referee.fold import (
    MILLION,
    Breach,
    LogFold,
    LoggedTask,
    TaskRound,
    digest_of,
)
from identity import cbor
from protocols.ledger.operations.votes import OpenAnswers

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

CHANCE_SINCE = 8
AGREED_MIN = Fraction(1, 4)


class VoteReferee:
    """The part of the referee that checks votes. Its methods raise Breach on a violation."""

    def __init__(self, world: MarketWorld, fold: LogFold) -> None:
        self.world = world
        self.fold = fold
        self._seals: dict[tuple[bytes, bytes], bytes] = {}
        self._opened: dict[bytes, dict[bytes, bytes]] = {}
        self._salts: dict[tuple[bytes, bytes], list[bytes]] = {}

    def take_openings(self, signer: bytes, body: object) -> None:
        if isinstance(body, OpenAnswers):
            for item in body.votes:
                self._salts.setdefault((item.task, signer), []).append(item.salt)

    def check(self, fact: Fact, digest: bytes) -> bytes | None:
        """Check a fact of a task that is voted on. Returns the task's input if the fact ends the
        vote with the right answers, else None."""
        match fact:
            case VerifiersDrawn():
                self._check_draw(fact, self.fold.jobs[fact.task], digest)
            case WorkCommitted():
                if (fact.task, fact.party) in self._seals:
                    raise Breach("A4 sealed before opened", "answers sealed twice")
                self._seals[fact.task, fact.party] = fact.commitment
            case AnswersOpened():
                self._check_opening(fact)
            case AnswersCounted():
                return self._check_count(fact, self.fold.jobs[fact.task])
        return None

    def _check_draw(self, fact: VerifiersDrawn, job: LoggedTask, digest: bytes) -> None:
        if job.round.number == 0:
            job.round = TaskRound(number=fact.round)
        if self._opened.get(fact.task):
            raise Breach("A4 sealed before opened", "somebody votes who has seen answers")
        rules = self.world.state.parameters
        drawn = job.round.verifiers
        pool = [k for k in self.fold.list_eligible(rules.bond_min, job.requester) if k not in drawn]
        pool = [key for key in pool if self.fold.needs.admits(key, job.id)]
        subject = fact.task + len(drawn).to_bytes(2, "big")
        pool.sort(key=lambda key: (key in self.fold.paused, digest_of(digest, subject, key)))
        if fact.seed != digest or sorted(pool[: len(fact.verifiers)]) != sorted(fact.verifiers):
            raise Breach("A2 recomputed", "other agents are drawn to vote")
        if not drawn and len(fact.verifiers) != self.world.plan.seats[0]:
            raise Breach("A2 recomputed", "another number of agents votes")
        job.round.verifiers += fact.verifiers

    def _check_opening(self, fact: AnswersOpened) -> None:
        committee = self.world.committee
        for salt in self._salts.get((fact.task, fact.party), ()):
            who = [fact.task, fact.round, fact.party]
            content = ["econode/vote", committee.network, committee.id, *who, fact.answers, salt]
            seal = hashlib.sha256(cbor.encode(content)).digest()
            if seal == self._seals.get((fact.task, fact.party)):
                self._opened.setdefault(fact.task, {})[fact.party] = fact.answers
                return
        raise Breach("A4 sealed before opened", f"{fact.party.hex()[:8]} opens other answers")

    def _check_count(self, fact: AnswersCounted, job: LoggedTask) -> bytes | None:
        """Recount the revealed answers of voters that are not banned, weighted by reputation, and
        check their pay. Returns the task's input if the outcome is right, else None."""
        said = {k: v for k, v in self._opened[fact.task].items() if k not in self.fold.banned}
        weights = {key: MILLION + self.fold.scores.get(key, 0) for key in said}
        found = bytes(_find_best(said, weights, place) for place in range(TERMS.questions))
        result = "\n".join(TERMS.form.options[place] for place in found)
        if fact.result != result or {seat.party for seat in fact.seats} != set(said):
            raise Breach("A2 recomputed", f"another result of {len(said)} votes")
        price = job.budget // self.world.plan.seats[1]
        paid = 0
        for seat in fact.seats:
            agreed = compute_agreed(said, weights, seat.party)
            due = int(agreed * MILLION) * price // MILLION
            moved = sum(m.amount for m in fact.moves if m.target == seat.party)
            if due != seat.paid or (moved != due and seat.party != COMMON):
                raise Breach("A2 recomputed", f"a vote is paid {seat.paid} instead of {due}")
            paid += due
        burned = sum(m.amount for m in fact.moves if m.target_bucket == "burned")
        if burned != price * len(said) - paid:
            raise Breach("A2 recomputed", f"{burned} burn of votes that earn {paid}")
        return job.input if found == make_truth(job.input) else None


def _find_best(said: dict[bytes, bytes], weights: dict[bytes, int], place: int) -> int:
    tally: Counter[int] = Counter()
    for key, answers in said.items():
        tally[answers[place]] += weights[key]
    return min(tally, key=lambda answer: (-tally[answer], answer))


def compute_agreed(said: dict[bytes, bytes], weights: dict[bytes, int], party: bytes) -> Fraction:
    """The share of the party's answers that match the other voters' majority. With enough questions
    it is corrected for chance agreement, and counts as 0 below `AGREED_MIN`."""
    others = {key: answers for key, answers in said.items() if key != party}
    if not others:
        return Fraction(0)
    mine = said[party]
    told = []
    for place, answer in enumerate(mine):
        tally: Counter[int] = Counter()
        for key, answers in others.items():
            tally[answers[place]] += weights[key]
        is_top = tally[answer] == max(tally.values())
        told.append(answer if is_top else _find_best(others, weights, place))
    count = len(mine)
    right = Fraction(sum(a == b for a, b in zip(mine, told, strict=True)), count)
    if count < CHANCE_SINCE:
        return right
    chance = Fraction(sum(a == b for a in mine for b in told), count * count)
    if chance == 1:
        return Fraction(1)
    beyond = (right - chance) / (1 - chance)
    return beyond if beyond >= AGREED_MIN else Fraction(0)
