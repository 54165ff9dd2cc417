"""Plans the operations that a seller or checker submits now, as few as possible, from its duties.

A duty is an action that a task awaits: bid, run, reveal and so on. To seal a value is to commit to
its hash, and to open it is to reveal it. The agent is the part of a node that sells and checks.

A pack is a task with many inputs, its items. A spot check reruns a sample of them. An inventory is
a member's list of the accounts whose operations it holds for an overdue phase. Nothing here keeps
state. Salts are derived from the agent's secret and prices from its strategy, so a restarted agent
can reveal its earlier commitments; a lost result is computed again.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

from msgspec import UNSET

from protocols.agents import inventories, spot
from protocols.agents.answering import seal_answers
from protocols.agents.findings import (
    NOTHING_ELSE,
    Findings,
    HeldOutput,
    InputRejection,
    Outcome,
    Outcomes,
    RunFailure,
)
from protocols.agents.own_prices import list_possible_bids
from protocols.agents.policy import SellerPolicy
from protocols.agents.said import (
    RECORDED_KINDS,
    Said,
    list_fulfilled,
    list_fulfilled_by_bodies,
)
from protocols.agents.workload import Fit, adjust_for_needs, assess, limit_slots
from protocols.auction.commit_reveal import (
    compute_bid_commitment,
    compute_pack_digest,
    compute_score_commitment,
    compute_work_commitment,
)
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import (
    ITEMS_MAX,
    AnyBody,
    BidCommitment,
    BidOpening,
    CommitBids,
    CommitWork,
    Inventory,
    Operation,
    RevealBids,
    RevealWork,
    WorkCommitment,
    WorkOpening,
)
from protocols.ledger.operations.tasks import (
    Beat,
    Heartbeat,
    RevealScores,
    ScoreOpening,
)
from protocols.ledger.operations.votes import (
    AnswersOpening,
    OpenAnswers,
    SealAnswers,
)
from protocols.ledger.state import EconomyState
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.spot import list_disputes
from protocols.ledger.task_rules.verification import NO_FILE
from protocols.tasks.votes.sealing import derive_salt


@dataclass(frozen=True, slots=True)
class Planner(SellerPolicy):
    """Plans one agent's operations, at the prices of its policy."""

    def plan_operations(
        self,
        state: EconomyState,
        outcomes: Outcomes,
        pending: Sequence[Operation] = (),
        held: Iterable[tuple[bytes, Operation]] = (),
        findings: Findings = NOTHING_ELSE,
    ) -> list[AnyBody]:
        """The operations to submit now.

        `pending` are own operations that are submitted and not executed yet: no duty is answered
        twice. `held` are other signers' operations that this member has checked and that are not
        executed yet: its inventories are taken from them. Work without an outcome is left out: the
        caller runs it (`list_work`) and plans again.
        """
        submitted = set(list_fulfilled(pending))
        duties = state.duties(self.me)
        due = [
            duty
            for duty in duties
            if (RECORDED_KINDS.get(duty.kind, duty.kind), duty.task, duty.round) not in submitted
        ]
        bid_openings = _drop_none(self._open_bid(duty, findings) for duty in due)
        work_openings = _drop_none(self._open_work(duty, outcomes) for duty in due)
        work_commitments = _drop_none(
            self._make_refusal(state, duty) or self._seal_work(duty, outcomes) for duty in due
        )
        work_commitments += _drop_none(self._seal_score(duty, findings) for duty in due)
        work_commitments += _drop_none(self._seal_sample(state, duty, findings) for duty in due)
        work_commitments += _drop_none(_give_up_delivery(duty, submitted, findings) for duty in due)
        scores = _drop_none(self._open_score(duty, findings) for duty in due)
        votes = self._plan_votes(due, findings)
        commits = [CommitWork(part) for part in _split(work_commitments)]
        deliveries = [
            RevealWork((opening,), findings.receipts[opening.task])
            for opening in _drop_none(
                self._open_delivered_work(duty, outcomes, findings) for duty in due
            )
        ]
        work_reveals = [*(RevealWork(part) for part in _split(work_openings)), *deliveries]
        done = submitted.union(list_fulfilled_by_bodies((*votes, *commits, *work_reveals)))
        beats = _drop_none(_plan_heartbeat(duty, done, findings) for duty in due)
        bids = self._seal_bids(state, duties, submitted, findings)
        held = list(held)
        inventory = inventories.list_held_for_tasks(state, due, held)
        inventory += inventories.list_held_for_auctions(state, self.me, pending, held)
        return [
            *(RevealBids(part) for part in _split(bid_openings)),
            *work_reveals,
            *(RevealScores(part) for part in _split(scores)),
            *self._open_samples(state, due, findings),
            *self._settle_disputes(state, due, findings),
            *votes,
            *commits,
            *(Heartbeat(part) for part in _split(beats)),
            *(CommitBids(part) for part in _split(bids)),
            *(Inventory(part) for part in _split(inventory)),
        ]

    def _make_refusal(self, state: EconomyState, duty: Duty) -> WorkCommitment | None:
        reason = self.find_refusal(state, duty) if duty.kind in ("work", "sample") else None
        if reason is None:
            return None
        return WorkCommitment(duty.task, duty.round, None, reason)

    def _seal_bids(
        self, state: EconomyState, duties: list[Duty], submitted: set[Said], findings: Findings
    ) -> list[BidCommitment]:
        """Seal bids for the tasks that the agent can finish and pay the deposit of. Pass on the
        others at once: their auctions would wait for the agent until the deadline.
        """
        bids = [duty for duty in duties if duty.kind == "bid"]
        if not bids:
            return []
        fees = state.parameters.operation_fee * (len(duties) + 1)
        free = state.stake.get(self.me, "free") - fees
        sent = [duty for duty in bids if ("bid", duty.task, duty.round) in submitted]
        free -= sum(duty.deposit for duty in sent)
        open_bids = Counter(duty.capability for duty in sent) + _count_committed_bids(
            state, self.me
        )
        items = []
        for duty in bids:
            key = (duty.task, duty.round)
            if ("bid", *key) in submitted or key in findings.undecided:
                continue
            load = findings.loads.get(duty.capability)
            fit: Fit = "fits" if self.is_willing(state, duty) else "never"
            if load is not None and fit == "fits":
                needs = state.books.tasks[duty.task].terms.needs
                fit = assess(adjust_for_needs(load, needs), duty, open_bids[duty.capability])
            if fit != "never" and duty.deposit > free:
                # The agent is only busy if it has open bids: their deposits will be returned.
                fit = "busy" if duty.rules.waiting_for_room and open_bids.total() else "never"
            is_wanted = fit != "never" and self.is_check_paid(duty)
            price = findings.bids.get(key, self._decide(duty)) if is_wanted else None
            commitment = None
            if price is not None and fit == "fits" and duty.capability not in findings.away:
                free -= duty.deposit
                open_bids[duty.capability] += 1
                salt = self.derive_salt(duty.task, duty.round, "bid")
                commitment = self._compute_bid_seal(duty, price, salt)
            announces_slots = price is not None and duty.rules.waiting_for_room
            slots = limit_slots(load, state.parameters) if load and announces_slots else UNSET
            items.append(BidCommitment(duty.task, duty.round, commitment, slots))
        return items

    def _open_bid(self, duty: Duty, findings: Findings) -> BidOpening | None:
        if duty.kind != "reveal_bid":
            return None
        salt = self.derive_salt(duty.task, duty.round, "bid")
        kept = _drop_none([findings.bids.get((duty.task, duty.round))])
        for price in chain(kept, self._guess_bids(duty)):
            if self._compute_bid_seal(duty, price, salt) == duty.commitment:
                return BidOpening(duty.task, duty.round, price, salt)
        return None

    def _guess_bids(self, duty: Duty) -> Iterator[int]:
        """Yield the prices that the agent may have committed to, the likeliest first. Its owner may
        have changed the costs since the bid. From version 5 of the rules on, the duty's budget is
        the price that the agent quoted then.
        """
        if (price := self._decide(duty)) is not None:
            yield price
        yield from list_possible_bids(duty)

    def _compute_bid_seal(self, duty: Duty, price: int, salt: bytes) -> bytes:
        return compute_bid_commitment(*self._make_context(duty.task, duty.round), price, salt)

    def _make_context(self, task: bytes, round_: int) -> tuple[bytes, bytes, bytes, int, bytes]:
        """The fields that bind a commitment to this committee, task, round and agent."""
        return self.committee.network, self.committee.id, task, round_, self.me

    def _seal_work(self, duty: Duty, outcomes: Outcomes) -> WorkCommitment | None:
        outcome = outcomes.get(duty.task)
        if duty.kind != "work" or outcome is None:
            return None
        if isinstance(outcome, RunFailure):
            return WorkCommitment(duty.task, duty.round, None, outcome.reason)
        if isinstance(outcome, InputRejection) and not duty.rules.paid_rejections:
            return WorkCommitment(duty.task, duty.round, None, "crashed")
        run_us = outcome.run_us if isinstance(outcome, HeldOutput) and duty.rules.packs else 0
        seal = self._compute_work_seal(duty, outcome)
        return WorkCommitment(duty.task, duty.round, seal, None, run_us or UNSET)

    def _open_work(self, duty: Duty, outcomes: Outcomes) -> WorkOpening | None:
        """Reveal an outcome that needs no delivery to members: a rejection, or a rerun result."""
        outcome = outcomes.get(duty.task)
        is_rejection = duty.kind == "deliver" and isinstance(outcome, InputRejection)
        if is_rejection or duty.kind == "reveal_work":
            return self._make_work_opening(duty, outcome)
        return None

    def _open_delivered_work(
        self, duty: Duty, outcomes: Outcomes, findings: Findings
    ) -> WorkOpening | None:
        outcome = outcomes.get(duty.task)
        has_receipts = duty.kind == "deliver" and duty.task in findings.receipts
        if has_receipts and isinstance(outcome, HeldOutput):
            return self._make_work_opening(duty, outcome)
        return None

    def find_sealed(self, duty: Duty, blobs: Iterable[tuple[bytes, int]]) -> HeldOutput | None:
        """Find the result that the agent committed to among `blobs`, given as (digest, size)."""
        outputs = (HeldOutput(*blob) for blob in blobs)
        return next((output for output in outputs if self.has_sealed(duty, output)), None)

    def has_sealed(self, duty: Duty, outcome: Outcome) -> bool:
        """Whether the outcome matches the duty's commitment."""
        if isinstance(outcome, RunFailure):
            return False
        return self._compute_work_seal(duty, outcome) == duty.commitment

    def _make_work_opening(self, duty: Duty, outcome: Outcome | None) -> WorkOpening | None:
        if not isinstance(outcome, HeldOutput | InputRejection):
            return None
        if self._compute_work_seal(duty, outcome) != duty.commitment:
            return None
        salt = self.derive_salt(duty.task, duty.round, "work")
        fields = (duty.task, duty.round, outcome.digest, outcome.size_bytes, salt)
        if isinstance(outcome, InputRejection):
            return WorkOpening(*fields, outcome.code)
        return WorkOpening(*fields, pack=outcome.pack or UNSET)

    def list_sampled(self, state: EconomyState, duty: Duty) -> list[int]:
        """The numbers of the items that a duty of a spot check asks this agent to run."""
        task = state.books.tasks[duty.task]
        if duty.kind == "accept":
            if task.checking.compares_values:
                return []
            return list(list_disputes(task))
        return task.checking.list_run(task, self.derive_spot_salt(task))

    def derive_spot_salt(self, task: Task) -> bytes:
        """The salt for a spot check. A recheck gets a new one, as the first is public by then."""
        return self.derive_salt(task.id, task.round, "recheck" if task.spot.disputed else "sample")

    def _seal_sample(
        self, state: EconomyState, duty: Duty, findings: Findings
    ) -> WorkCommitment | None:
        if duty.kind != "sample" or self.find_refusal(state, duty):
            return None
        task = state.books.tasks[duty.task]
        sample = findings.samples.get(spot.make_run_key(task))
        if isinstance(sample, spot.SpotSample):
            seal = self._compute_sample_seal(task, sample)
            run_us = sample.run_us if task.is_metered else 0
            return WorkCommitment(task.id, task.round, seal, None, run_us or UNSET)
        if sample is None:
            return None
        return WorkCommitment(task.id, task.round, None, sample.reason)

    def _compute_sample_seal(self, task: Task, sample: spot.SpotSample) -> bytes:
        context = self._make_context(task.id, task.round)
        return compute_work_commitment(*context, sample.root, 0, self.derive_spot_salt(task))

    def _open_samples(
        self, state: EconomyState, duties: list[Duty], findings: Findings
    ) -> list[AnyBody]:
        openings = []
        for duty in duties:
            if duty.kind != "open_sample":
                continue
            task = state.books.tasks[duty.task]
            sample = findings.samples.get(spot.make_run_key(task))
            if not isinstance(sample, spot.SpotSample):
                continue
            if self._compute_sample_seal(task, sample) == duty.commitment:
                openings.append(spot.make_opening(task, self.derive_spot_salt(task), sample))
        return spot.join_openings(_drop_none(openings))

    def _settle_disputes(
        self, state: EconomyState, duties: list[Duty], findings: Findings
    ) -> Iterator[AnyBody]:
        for task in (state.books.tasks[duty.task] for duty in duties if duty.kind == "accept"):
            sample = findings.samples.get(spot.make_run_key(task))
            own = sample if isinstance(sample, spot.SpotSample) else None
            if task.checking.compares_values:
                if own:
                    yield spot.answer_checks(task, own)
            elif task.checking.reruns and sample:
                yield spot.settle_dispute(task, own)

    def _seal_score(self, duty: Duty, findings: Findings) -> WorkCommitment | None:
        score = findings.scores.get((duty.task, duty.round))
        if duty.kind != "judge" or score is None:
            return None
        if isinstance(score, RunFailure):
            return WorkCommitment(duty.task, duty.round, None, score.reason)
        return WorkCommitment(duty.task, duty.round, self._compute_score_seal(duty, score), None)

    def _open_score(self, duty: Duty, findings: Findings) -> ScoreOpening | None:
        score = findings.scores.get((duty.task, duty.round))
        if duty.kind != "reveal_score" or not isinstance(score, int):
            return None
        if self._compute_score_seal(duty, score) != duty.commitment:
            return None  # the score changed after a restart; revealing it would be refused
        salt = self.derive_salt(duty.task, duty.round, "score")
        return ScoreOpening(duty.task, duty.round, score, salt)

    def _plan_votes(self, duties: list[Duty], findings: Findings) -> list[AnyBody]:
        """Commit to or reveal answers to voted tasks, or decline so that another voter is drawn."""
        failures = []
        sealed = []
        opened = []
        for duty in duties:
            task_round = (duty.task, duty.round)
            if duty.kind == "open_answer":
                opened.append(AnswersOpening(*task_round, self._derive_vote_salt(duty)))
            elif duty.kind != "answer":
                continue
            elif duty.capability in findings.away:
                failures.append(WorkCommitment(*task_round, None, "unreachable"))
            elif not self.is_paid_enough(duty):
                failures.append(WorkCommitment(*task_round, None, "underpaid"))
            elif isinstance(answers := findings.answers.get(task_round), RunFailure):
                failures.append(WorkCommitment(*task_round, None, answers.reason))
            elif answers is not None:
                salt = self._derive_vote_salt(duty)
                sealed.append(seal_answers(self.committee, task_round, self.me, answers, salt))
        return [
            *(OpenAnswers(part) for part in _split(opened)),
            *(SealAnswers(part) for part in _split(sealed)),
            *(CommitWork(part) for part in _split(failures)),
        ]

    def _derive_vote_salt(self, duty: Duty) -> bytes:
        """The salt for a vote. It is derived from the agent's keys, so it survives a restart."""
        if self.agree is None:
            return self.derive_salt(duty.task, duty.round, "vote")
        return derive_salt(self.agree(duty.requester), duty.task, duty.round)

    def _compute_score_seal(self, duty: Duty, score: int) -> bytes:
        salt = self.derive_salt(duty.task, duty.round, "score")
        return compute_score_commitment(*self._make_context(duty.task, duty.round), score, salt)

    def _compute_work_seal(self, duty: Duty, output: HeldOutput | InputRejection) -> bytes:
        salt = self.derive_salt(duty.task, duty.round, "work")
        digest = output.digest
        if isinstance(output, HeldOutput) and output.pack:
            digest = compute_pack_digest(digest, output.pack)
        context = self._make_context(duty.task, duty.round)
        return compute_work_commitment(*context, digest, output.size_bytes, salt)


def _count_committed_bids(state: EconomyState, me: bytes) -> Counter[bytes]:
    """The number of auctions in which `me` has a committed bid, by capability."""
    return Counter(
        task.capability
        for task in state.books.list_invitations(me)
        if me in task.bids and task.bids[me].commitment is not None
    )


def _give_up_delivery(
    duty: Duty, submitted: set[Said], findings: Findings
) -> WorkCommitment | None:
    is_due = duty.kind == "deliver" and duty.task in findings.undelivered
    if not is_due or ("work", duty.task, duty.round) in submitted:
        return None
    return WorkCommitment(duty.task, duty.round, None, NO_FILE)


def _plan_heartbeat(duty: Duty, done: set[Said], findings: Findings) -> Beat | None:
    """A heartbeat, unless the result is being submitted: a later heartbeat would be refused."""
    is_due = duty.kind == "beat" and duty.task in findings.beats
    is_delivery = duty.phase == "delivery" and duty.task not in findings.undelivered
    result_kind = "reveal_work" if is_delivery else "work"
    if not is_due or (result_kind, duty.task, duty.round) in done:
        return None
    return Beat(duty.task, duty.round, findings.beats[duty.task])


def _drop_none[T](items: Iterable[T | None]) -> list[T]:
    return [item for item in items if item is not None]


def _split[T](items: Sequence[T]) -> Iterator[tuple[T, ...]]:
    return spot.split(items, ITEMS_MAX)
