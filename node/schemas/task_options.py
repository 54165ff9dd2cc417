"""Defines the options that an API request can set for its tasks, such as time limits and how
results are checked."""

from typing import Annotated, Literal, get_args

import msgspec

from crdt.facts.tasks import (
    PANEL_MAX,
    PPM,
    Mechanism,
    SpotChecks,
    TaskTerms,
    Verification,
)
from crdt.facts.votes import (
    QUESTIONS_MAX,
    SEATS_MAX,
    SEATS_MIN,
    SURE_PPM,
    AnswerForm,
    VoteTerms,
    Weights,
)
from econode.formats.failure_codes import RETRIES_MAX
from identity.schema import U63_MAX
from node.schemas.answer import Answer
from node.schemas.needs import Written, read_avoided, read_needs
from node.text.tolerances import encode_tolerance
from protocols.tasks.votes.fold import CHANCE_SINCE

TaskState = Literal[
    "opened",
    "bidding",
    "working",
    "verifying",
    "delivered",
    "accepted",
    "settled",
    "failed",
    "cancelled",
]
Checks = Literal[
    "all",
    "spot",
    "spot_by_workers",
    "all_within_tolerance",
    "spot_within_tolerance",
    "none",
    "judged",
    "accepted",
    "votes",
]
Tolerance = Annotated[float, msgspec.Meta(ge=0, le=1)]
VERIFICATIONS: tuple[Verification, ...] = get_args(Verification)
VOTES_DEFAULT = 5
WRONG_COST_MAX = 10**12
WrongCost = Annotated[float, msgspec.Meta(ge=0, le=WRONG_COST_MAX)]
_Amount = Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)]


class TaskOptions(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Options for how a task is run, checked and paid for.

    Durations are milliseconds; 0 means the network's default. If `verification` is None, results
    are checked by the method that the sellers offer. Most other fields are explained under `Terms`
    in the Python reference. `pool` credits are split among the request's tasks that are graded
    excellent. The node chooses `mechanism` and `check_fee` if they are None. `checks`: verifiers of
    an `exact` task run "all" inputs again, or each a "spot" sample of one in 32. With a
    `tolerance` they compare numbers within it, and nobody is fined; None: the capability's, if any.

    If several nodes run the task and vote on its result, `votes` is the number of voters (None:
    five, or as many as there are), and `votes_max` the limit if the outcome is unclear (None: add
    no voters). `questions` is the number of questions in the input, which each voter answers line
    by line. If `weights` is None, votes are weighted by skill from 8 questions on, else by
    reputation. The outcome is unclear if less than `sure_ppm` of the total weight supports the
    answers. `voters` invites nodes by their PeerIds: nobody else votes, and without `votes` all of
    them do.

    `needs` may have the keys `memory` (bytes, or a size such as "4GB"), `cores`, `gpus` and
    `labels`. `avoid` has up to 16 PeerIds of accounts that neither run nor check the task.

    Where only the buyer checks results, its ratings decide who may bid. `will_judge` says that it
    judges each result, so that unknown sellers get only a trial. `wrong_cost` is the credits that a
    wrong answer costs it, beyond the price (None: the price of the best-rated seller). A refused
    result is ordered again at another seller up to `retries` times, within the rest of the budget.
    """

    verification: Verification | None = None
    or_judged: bool = False
    lease_ms: _Amount = 0
    grace_ms: _Amount = 0
    heartbeat_ms: _Amount = 0
    accept_ms: _Amount = 0
    panel: Annotated[int, msgspec.Meta(ge=1, le=PANEL_MAX)] = 3
    audit_ppm: Annotated[int, msgspec.Meta(ge=1, le=PPM)] = PPM
    mechanism: Mechanism | None = None
    bonus_ppm: Annotated[int, msgspec.Meta(ge=0, le=PPM)] | None = None
    pool: _Amount = 0
    votes: Annotated[int, msgspec.Meta(ge=SEATS_MIN, le=SEATS_MAX)] | None = None
    votes_max: Annotated[int, msgspec.Meta(ge=SEATS_MIN, le=SEATS_MAX)] | None = None
    questions: Annotated[int, msgspec.Meta(ge=1, le=QUESTIONS_MAX)] = 1
    weights: Weights | None = None
    sure_ppm: Annotated[int, msgspec.Meta(ge=0, le=PPM)] = SURE_PPM
    voters: Annotated[tuple[str, ...], msgspec.Meta(max_length=SEATS_MAX)] = ()
    check_fee: _Amount | None = None
    checks: Literal["all", "spot"] = "all"
    needs: dict[str, Written] | None = None
    avoid: tuple[str, ...] = ()
    tolerance: Tolerance | None = None
    # Left out unless given: a node of 0.7.0 refuses them, and they would change a batch's key.
    will_judge: bool | msgspec.UnsetType = msgspec.UNSET
    wrong_cost: WrongCost | msgspec.UnsetType | None = msgspec.UNSET
    retries: Annotated[int, msgspec.Meta(ge=0, le=RETRIES_MAX)] | msgspec.UnsetType = msgspec.UNSET

    def get_verification(self) -> Verification | None:
        if self.verification:
            return self.verification
        return "votes" if self.votes or self.voters else None

    def make_votes(
        self, form: AnswerForm, voters: int, invited: tuple[bytes, ...] = ()
    ) -> VoteTerms:
        """Build the terms of a task whose result several sellers vote on.

        `form` describes the allowed answers, and `voters` is the number of available sellers.
        """
        seats = self.votes or len(invited) or min(VOTES_DEFAULT, max(SEATS_MIN, voters))
        return VoteTerms(
            form=form,
            questions=self.questions,
            seats=seats,
            seats_max=self.votes_max or seats,
            weights=self.weights or ("skill" if self.questions >= CHANCE_SINCE else "reputation"),
            sure_ppm=self.sure_ppm,
            invited=invited or msgspec.UNSET,
        )

    def make_terms(self, offered: Verification, votes: VoteTerms | None = None) -> TaskTerms:
        """The terms of a task whose capability is offered with the verification `offered`."""
        checks: SpotChecks | None = "spot" if self.checks == "spot" else None
        if self.tolerance is not None:
            checks = "spot_within_tolerance" if checks else "all_within_tolerance"
        return TaskTerms(
            verification=offered,
            or_judged=self.or_judged,
            lease_ms=self.lease_ms,
            grace_ms=self.grace_ms,
            heartbeat_ms=self.heartbeat_ms,
            accept_ms=self.accept_ms,
            panel=self.panel,
            audit_ppm=self.audit_ppm,
            mechanism=self.mechanism or "vickrey",
            bonus_ppm=self.bonus_ppm,
            votes=votes or msgspec.UNSET,
            check_fee=msgspec.UNSET if self.check_fee is None else self.check_fee,
            checks=checks or msgspec.UNSET,
            tolerance=encode_tolerance(self.tolerance),
            needs=read_needs(self.needs),
            avoid=read_avoided(self.avoid),
        )


PLAIN = TaskOptions()
"""The default options."""


class TaskAnswer(Answer, frozen=True, forbid_unknown_fields=True):
    """A requester's verdict on a task's result: the share of the agreed price that the requester
    chooses to pay, in parts per million.

    The unpaid credits are destroyed, and 0 rejects the result. The paid share of the results is
    rated right, and the rest wrong.
    """

    paid_ppm: Annotated[int, msgspec.Meta(ge=0, le=1_000_000)] = 1_000_000


class TaskScore(Answer, frozen=True):
    """The score from 0 to 100 that one judge (a node paid to assess results) gave a task's result.

    If several nodes voted on the result instead, each voter has a score: the percentage of its
    answers with which the others agree, corrected for chance.
    """

    judge: str
    score: int
