"""The responses for the owner's overview of credits, offers and tasks."""

from typing import Literal

from node.schemas.answer import Answer
from node.schemas.status import Holding
from node.schemas.tasks import Task


class Period(Answer, frozen=True):
    """The credits that came and went in the quarter of an hour from `start_ms`.

    `earned` are prices, check fees and a member's share of fees. `spent` includes fees. `fined` is
    what burned of deposits and the bond. `received` and `sent` are payments, allowances and
    invitations, and credits between the node's own accounts in several committees.
    `fees_earned` and `fees_spent` are the parts of `earned` and `spent` that are the ledger's fees.
    """

    start_ms: int
    earned: int = 0
    spent: int = 0
    fined: int = 0
    received: int = 0
    sent: int = 0
    fees_earned: int = 0
    fees_spent: int = 0


class Sold(Answer, frozen=True):
    """A capability or a model on offer, and the `tasks` that the node has won and not yet finished.

    `runs` of any capability are under way on its `workers`, or wait for them. `run_ms` is the mean
    of its latest runs. A model has no tasks; its runs are the calls to its server. `busy` workers
    run anything now, guests' commands included.
    """

    name: str
    tasks: int
    runs: int
    workers: int
    run_ms: int | None
    busy: int = 0


class Concern(Answer, frozen=True):
    """One of the owner's tasks, and the name of its committee."""

    committee: str
    task: Task


class Overview(Answer, frozen=True):
    """The node's own account in all its committees.

    `held` credits are in deposits and escrow. The `free` ones last `lasts_ms` at the pace of the
    last day; None if that day cost nothing on balance. `periods` cover a week, the oldest first,
    and omit quiet ones. While `counting`, older ones are missing: ask again. The node's log lacks
    entries before `whole_since_ms`, if that is set.

    `failed` tasks of this node have failed within the last day, and `awaiting` ones wait for the
    owner to pay or reject their results. `failures` and `answers` are the first five of each.

    `unclaimed_earned` and `unclaimed_spent` are the credits for direct work (functions, commands
    and models) that buyers have signed for. They move into `periods` when their seller claims them.

    `invitation_credits` is the default gift of an invitation now. `invitation_seat` says whether
    an invitation can carry this node's consent to a seat. `holdings` say where the credits are that
    are not free.
    """

    free: int
    bonded: int
    held: int
    lasts_ms: int | None
    periods: tuple[Period, ...]
    counting: bool
    whole_since_ms: int | None
    selling: tuple[Sold, ...]
    failed: int
    failures: tuple[Concern, ...]
    awaiting: int
    answers: tuple[Concern, ...]
    unclaimed_earned: int = 0
    unclaimed_spent: int = 0
    invitation_credits: int = 0
    invitation_seat: bool = False
    holdings: tuple[Holding, ...] = ()


class Access(Answer, frozen=True):
    """The right of the request's token. Each right includes those before it."""

    right: Literal["read", "models", "trade", "operate", "owner"]
