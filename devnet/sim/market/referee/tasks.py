"""Checks simulated tasks' results: who was drawn, what was committed, revealed, scored and paid.

The seller (`executor`) and the checkers (`verifiers`) seal their results, which means committing by
a hash, and then open (reveal) them. An audit is a check that happens only by chance. A fact is one
record of the log, and `fold` is the state that the referee rebuilds from facts. Codes such as A2 or
W5 name the invariants of docs/development/testing.md.

A task's mode says how its result is checked. For `exact`, checkers run the task again. For
`judged`, a panel of members scores the result. For `accepted`, the buyer decides.
"""

import hashlib
from typing import TYPE_CHECKING

from crdt.facts import (
    Accepted,
    Awarded,
    DeliveryBegan,
    Fact,
    Judged,
    OutputHeld,
    ScoreRevealed,
    Settled,
    Slashed,
    TaskEnded,
    Undecided,
    VerifiersDrawn,
    WorkAnswered,
    WorkClosed,
    WorkCommitted,
    WorkRevealed,
)
from devnet.sim.market.parties.modes import make_terms
from devnet.sim.market.parties.party import REJECTION, make_output
from devnet.sim.market.referee.blame import make_rejection
from devnet.sim.market.referee.fold import (
    MILLION,
    Breach,
    LogFold,
    LoggedTask,
    TaskRound,
    digest_of,
)
from devnet.sim.market.referee.room import Room
from identity import cbor
from protocols.ledger.operations.operation import RevealWork
from protocols.ledger.operations.tasks import RevealScores

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

Place = tuple[bytes, int]
"""A task's id, and the number of one of its rounds (attempts)."""


class ResultReferee:
    """The part of the referee that checks tasks' results. Its methods raise Breach on a
    violation.
    """

    def __init__(self, world: MarketWorld, fold: LogFold) -> None:
        self.world = world
        self.fold = fold
        self.room = Room(world, fold)
        self.accepted: set[bytes] = set()
        """The inputs for which a right result was accepted."""
        self._seals: dict[Place, dict[bytes, bytes]] = {}
        self._shown: dict[Place, dict[bytes, tuple[bytes, int]]] = {}
        self._scores: dict[Place, dict[bytes, int]] = {}
        self._paid: dict[Place, tuple[bytes, ...]] = {}
        self._held: dict[Place, tuple[bytes, ...]] = {}
        """The members that stored a delivered output at the time of its delivery. They are recorded
        because they may leave the committee later.
        """
        self._answers: dict[Place, int] = {}
        self._spared: set[Place] = set()
        """The rounds of `exact` tasks that were not picked for an audit, so that nobody ran them
        again.
        """
        self._shows: dict[tuple[bytes, int, bytes], list[tuple[bytes, bytes, int, bytes]]] = {}
        self._failed: dict[bytes, set[bytes]] = {}
        """Sellers that failed a task, by task."""
        self._times: dict[Place, int] = {}
        """The time of each round's award; once the seller has sealed its result, the time that it
        took."""
        self._notes: dict[tuple[bytes, int, bytes], list[tuple[int, bytes]]] = {}

    def get_round(self, task: bytes, number: int) -> TaskRound:
        round_ = self.fold.jobs[task].round
        if round_.number != number:
            raise Breach("A2 recomputed", f"a fact of round {number} in {round_.number}")
        return round_

    def take_openings(self, signer: bytes, body: object) -> None:
        """Record the results or scores that an ordered operation reveals, with their salts, which
        the facts omit.
        """
        if isinstance(body, RevealWork):
            for work in body.works:
                sealed = work.output
                if work.pack:
                    pack = ["econode/pack", work.output, work.pack.root, work.pack.left_out]
                    pack += [work.pack.gaps] if work.pack.gaps else []
                    sealed = digest_of(cbor.encode(pack))
                said = (work.output, sealed, work.output_bytes, work.salt)
                self._shows.setdefault((work.task, work.round, signer), []).append(said)
        elif isinstance(body, RevealScores):
            for item in body.scores:
                note = (item.score, item.salt)
                self._notes.setdefault((item.task, item.round, signer), []).append(note)

    def start_lease(self, fact: Awarded) -> None:
        now_ms = self.world.state.time_ms
        self._times[fact.task, fact.round] = now_ms
        self.get_round(fact.task, fact.round).awarded_ms = now_ms
        job = self.fold.jobs[fact.task]
        end_ms = now_ms + (job.lease_ms or self.world.state.parameters.work_phase_ms)
        # The buyer set no time limit, so the seller has until the task's deadline.
        if job.under_v5 and not job.lease_ms:
            end_ms = max(end_ms, job.deadline_ms)
        if fact.deadline_ms != end_ms:
            raise Breach("A2 recomputed", f"a lease of {fact.deadline_ms - now_ms} ms")

    def check_work_fact(self, fact: Fact, digest: bytes) -> None:  # noqa: C901 (one branch for each type)
        match fact:
            case VerifiersDrawn():
                self._check_audit(fact, digest, is_audited=True)
                self._check_draw(fact, digest)
            case DeliveryBegan():
                self._check_audit(fact, digest, is_audited=False)
            case WorkCommitted():
                seals = self._seals.setdefault((fact.task, fact.round), {})
                if fact.party in seals:
                    raise Breach("A4 sealed before opened", "sealed twice")
                seals[fact.party] = fact.commitment
                if fact.party == self.get_round(fact.task, fact.round).executor:
                    began_ms = self._times[fact.task, fact.round]
                    self._times[fact.task, fact.round] = self.world.state.time_ms - began_ms
            case WorkClosed():
                self._check_opening(fact)
            case WorkRevealed():
                self._check_work(fact)
            case ScoreRevealed():
                self._check_score(fact)
            case OutputHeld() if (fact.task, fact.round) in self.world.kept_files:
                raise Breach("A2 recomputed", "a result counts, though no member has its files")
            case OutputHeld():
                is_enough = len(set(fact.holders)) > self.fold.faults
                if not is_enough or not set(fact.holders) <= set(self.fold.members):
                    raise Breach("A2 recomputed", "held by somebody else than members")
                self._held[fact.task, fact.round] = fact.holders
            case Judged():
                self._check_median(fact)
            case WorkAnswered():
                self._answers[fact.task, fact.round] = fact.paid_ppm
            case Accepted():
                self._check_result(fact)
            case Undecided():
                shown = set(self._shown.get((fact.task, fact.round), {}).values())
                if len(shown) > 1:
                    self._failed.setdefault(fact.task, set()).add(fact.executor)
            case Slashed():
                self._check_offence(fact)
            case Settled():
                self._check_grade(fact)
            case TaskEnded() if self.fold.jobs[fact.task].is_decided:
                self._check_fees(fact)

    def _check_audit(
        self, fact: VerifiersDrawn | DeliveryBegan, digest: bytes, *, is_audited: bool
    ) -> None:
        """Check that a result is audited exactly if the random draw says so (A2). The draw is
        seeded by the digest of the batch that holds the seller's commitment.
        """
        job = self.fold.jobs[fact.task]
        if job.mode != "exact" or (isinstance(fact, VerifiersDrawn) and fact.escalated):
            return
        subject = b"audit" + fact.task + fact.round.to_bytes(2, "big")
        dice = int.from_bytes(digest_of(digest, subject)[:8], "big") * MILLION >> 64
        if (dice < job.audit_ppm) != is_audited:
            raise Breach("A2 recomputed", "another sample than was drawn")
        if not is_audited:
            self._spared.add((fact.task, fact.round))

    def _check_draw(self, fact: VerifiersDrawn, digest: bytes) -> None:
        """Recompute the draw of checkers (A2): the eligible parties that `_rank` puts first. Equal
        ranks are ordered by a hash of the batch's digest and their key."""
        rules = (job := self.fold.jobs[fact.task]).rules
        members = set(self.fold.members)
        is_exact = job.mode == "exact"
        round_ = self.get_round(fact.task, fact.round)
        seals = self._seals.get((fact.task, fact.round), {})
        if fact.seed != digest or round_.executor not in seals:
            raise Breach("A2 recomputed", "verifiers drawn by another seed, or too early")
        failed = self._failed.get(fact.task, set())
        pool = [
            key
            for key in self.fold.list_fitting(rules.bond_min, job)
            if (key in members or not is_exact)
            and key not in (round_.executor, *round_.verifiers)
            and (is_exact or key not in failed)
        ]
        if not set(fact.verifiers) <= set(pool):
            raise Breach("A2 recomputed", "a verifier that may not be drawn")
        ranks = {key: self._rank(job, key, digest) for key in pool}
        passed = [ranks[key][1] for key in pool if key not in fact.verifiers]
        if passed and any(ranks[key][0] > min(passed) for key in fact.verifiers):
            raise Breach("A2 recomputed", "other verifiers are drawn")
        needed = max(2, self.fold.faults + 1) - (round_.executor in members)
        if not is_exact:
            needed = make_terms("judged", self.world.plan.n).panel
        if not is_exact and job.under_v5 and not fact.escalated:
            # A member that failed this task may not judge it. The panel then shrinks instead of
            # taking a non-member, as long as more than half of its seats stay filled.
            absent = (self._failed.get(fact.task, set()) & members) - {round_.executor}
            seats = max(len(members.intersection(pool)), needed - len(absent), needed // 2 + 1)
            needed = min(needed, seats)
            if len(fact.verifiers) > needed:
                raise Breach("A2 recomputed", "a stranger has the seat of a member that failed")
        if not fact.escalated and len(fact.verifiers) < min(needed, len(pool)):
            raise Breach("A2 recomputed", "too few verifiers are drawn")
        round_.verifiers += fact.verifiers

    def _rank(
        self, job: LoggedTask, key: bytes, digest: bytes
    ) -> list[tuple[bool, bool, bool, object, bytes]]:
        """The best and the worst rank that the party can have in a draw of checkers; lower ranks
        win. There are two because the referee knows only bounds for the party's load.
        """
        is_exact = job.mode == "exact"
        first = (
            not is_exact and key not in self.fold.members,
            key in self._failed.get(job.id, ()),
            key in self.fold.paused,
        )
        drawn = digest_of(digest, job.id + job.round.number.to_bytes(2, "big"), key)
        loads = self.room.rank(key, job.capability) if job.under_v5 and is_exact else (0, 0)
        return [(*first, load, drawn) for load in loads]

    def _check_opening(self, fact: WorkClosed) -> None:
        """Check that, from version 5 of the rules on, revealing starts only when enough members
        have committed to results to decide the task. Otherwise the task would fail unpaid, after
        the buyer has seen the seller's result.
        """
        job = self.fold.jobs[fact.task]
        seals = self._seals.get((fact.task, fact.round), {})
        sealed = set(seals) & set(self.fold.members)
        if job.under_v5 and job.mode == "exact" and len(sealed) < max(2, self.fold.faults + 1):
            raise Breach("A4 sealed before opened", f"{len(sealed)} results are opened")

    def _check_work(self, fact: WorkRevealed) -> None:
        """Check that the revealed result matches a commitment that contains the party's own key."""
        committee = self.world.committee
        seals = self._seals.get((fact.task, fact.round), {})
        shown = self._shown.setdefault((fact.task, fact.round), {})
        for output, sealed, size, salt in self._shows.get((fact.task, fact.round, fact.party), ()):
            who = [fact.task, fact.round, fact.party]
            content = ["econode/work", committee.network, committee.id, *who, sealed, size, salt]
            seal = hashlib.sha256(cbor.encode(content)).digest()
            if output == fact.output and seal == seals.get(fact.party):
                shown[fact.party] = (fact.output, fact.output_bytes)
                return
        raise Breach("A4 sealed before opened", f"{fact.party.hex()[:8]} opens another result")

    def _check_score(self, fact: ScoreRevealed) -> None:
        committee = self.world.committee
        seal = self._seals.get((fact.task, fact.round), {}).get(fact.party)
        for score, salt in self._notes.get((fact.task, fact.round, fact.party), ()):
            who = [fact.task, fact.round, fact.party]
            content = ["econode/score", committee.network, committee.id, *who, score, salt]
            if score == fact.score and hashlib.sha256(cbor.encode(content)).digest() == seal:
                self._scores.setdefault((fact.task, fact.round), {})[fact.party] = score
                return
        raise Breach("A4 sealed before opened", f"{fact.party.hex()[:8]} opens another score")

    def _check_median(self, fact: Judged) -> None:
        scores = {
            judge: score
            for judge, score in self._scores.get((fact.task, fact.round), {}).items()
            if judge not in self.fold.banned
        }
        below = sorted(scores.values())
        median = below[(len(below) - 1) // 2]
        tolerance = self.world.state.parameters.score_tolerance
        near = {judge for judge, score in scores.items() if abs(score - median) <= tolerance}
        if median != fact.score or near != set(fact.agreeing):
            raise Breach("A2 recomputed", f"a median of {fact.score}, {median} is right")
        self._paid[fact.task, fact.round] = tuple(sorted(near))

    def _check_result(self, fact: Accepted) -> None:
        job = self.fold.jobs[fact.task]
        shown = self._shown.get((fact.task, fact.round), {})
        result = (fact.output, fact.output_bytes)
        right = make_output(job.input)
        members = set(self._held.get((fact.task, fact.round), self.fold.members))
        is_verified = job.mode == "exact" and (fact.task, fact.round) not in self._spared
        if is_verified:
            members &= {key for key, each in shown.items() if each == result}
        elif job.round.executor is None or shown.get(job.round.executor) != result:
            raise Breach("A2 recomputed", "a result that the executor did not open")
        least = max(2, self.fold.faults + 1) if is_verified else 1
        if not set(fact.holders) <= members or len(set(fact.holders)) < least:
            raise Breach("A2 recomputed", "a result that too few hold")
        is_right = result == (right.digest, right.size_bytes)
        if is_verified and not is_right:
            raise Breach("V1 the result is right", "a lie was accepted")
        if is_right:
            self.accepted.add(job.input)

    def is_excused(self, job: LoggedTask, key: bytes) -> bool:
        """Whether an honest party is excused for giving no result, or a wrong one, in this round.

        It is if it reported a failure, if its machine gives other results for this input, or if the
        task allowed too little time. In a `plain` world, where no task waits, nobody is excused.
        """
        has_cause = key in job.round.failed or self.world.by_key[key].drifts_on(job.input)
        return (has_cause or job.is_hurried) and not self.world.plan.is_plain

    def _check_grade(self, fact: Settled) -> None:
        round_ = self.get_round(fact.task, fact.round)
        job = self.fold.jobs[fact.task]
        party = self.world.by_key[fact.executor]
        is_poor = (
            fact.grade == "poor" and job.mode == "exact" and not self.is_excused(job, party.key)
        )
        if party.is_honest and (fact.grade == "byzantine" or is_poor):
            raise Breach("A1 timely words count", f"honest {party.name} is graded {fact.grade}")
        if fact.executor != round_.executor:
            raise Breach("A2 recomputed", "another executor is graded")
        if fact.grade == "poor":
            self._failed.setdefault(fact.task, set()).add(fact.executor)
        share = {"excellent": MILLION, "satisfactory": MILLION}.get(fact.grade, 0)
        if job.mode == "accepted":
            share = self._answers.get((fact.task, fact.round), share)
        due = round_.price * share // MILLION
        if fact.grade == "excellent":
            if job.rejection is not None:
                raise Breach("A2 recomputed", "a bonus for bad input")
            taken_ms = self._times[fact.task, fact.round]
            if 2 * taken_ms > round_.lease_deadline_ms - round_.awarded_ms:
                raise Breach("A2 recomputed", "late, and excellent")
            due += round_.price * job.rules.bonus_ppm // MILLION
        paid = sum(
            m.amount
            for m in fact.moves
            if m.source_bucket == "escrow" and m.target == fact.executor
        )
        if any(m.source_bucket == "escrow" and m.target == job.requester for m in fact.moves):
            raise Breach("A2 recomputed", "what the requester withholds comes back to it")
        is_partly = job.mode == "judged" and fact.grade == "poor"
        if paid != due and not (is_partly and paid <= round_.price):
            raise Breach("A2 recomputed", f"{fact.grade} is paid {paid} instead of {due}")

    def _check_offence(self, fact: Slashed) -> None:
        """Check that a bond is burned only if its owner revealed a wrong result."""
        if fact.task is None:
            return
        right = make_output(self.fold.inputs[fact.task]).digest
        said = [
            shown[fact.offender][0]
            for (task, _), shown in self._shown.items()
            if task == fact.task and fact.offender in shown
        ]
        if all(output == right for output in said):
            raise Breach("C5 nobody honest is slashed", "for nothing that was opened")

    def _check_fees(self, fact: TaskEnded) -> None:
        """Check that fees go only to checkers with the right result, and to judges near the
        median."""
        job = self.fold.jobs[fact.task]
        round_ = (fact.task, job.round.number)
        fee = job.fee
        right = make_output(job.input).digest
        if job.rejection is not None:
            right = make_rejection(REJECTION.code)[0]
        due = set(self._paid.get(round_, ()))
        if job.mode == "exact":
            due = {
                key for key, (output, _) in self._shown.get(round_, {}).items() if output == right
            }
            due &= set(job.round.verifiers) & set(self.fold.members)
        paid = {m.target: m.amount for m in fact.moves if m.target != job.requester}
        self._check_covered(job, {key: paid.get(key, 0) for key in due})
        if any(amount != fee or key not in due for key, amount in paid.items()):
            raise Breach("A2 recomputed", "a verifier is paid otherwise")
        if fee and not {key for key in due if self.world.by_key[key].is_honest} <= set(paid):
            raise Breach("A2 recomputed", "an honest verifier is not paid")

    def _check_covered(self, job: LoggedTask, paid: dict[bytes, int]) -> None:
        """Check that, from version 5 on, an honest checker gets at least what its run cost."""
        if not job.under_v5 or job.mode != "exact":
            return
        for key, fee in paid.items():
            party = self.world.by_key[key]
            cost = party.trader.compute_cost(job.input) if party.trader else 0
            if party.is_honest and fee < cost:
                raise Breach("W4 checks pay", f"{party.name} gets {fee} for a run of {cost}")
