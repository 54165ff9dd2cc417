"""Requests and responses about wishes: public requests for work that nobody sells."""

from identity.schema import Positive
from node.schemas.answer import Answer
from node.schemas.task_options import TaskOptions
from protocols.tasks.wishes import Specification, WishedName


class WishOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to publish a wish, unless a task with this budget and these options has sellers.

    `specification` describes the work to people. `options` are not published.
    """

    capability: WishedName
    specification: Specification = ""
    budget: Positive | None = None
    options: TaskOptions = TaskOptions()


class WishState(Answer, frozen=True):
    """Whether a wished task has sellers. `lack` says what is missing, and is empty if it has."""

    lack: str


class MarketWish(Answer, frozen=True):
    """A capability that an account waits for. `budget` is None if its node will choose one."""

    buyer: str
    capability: str
    specification: str
    budget: int | None


class MarketWishes(Answer, frozen=True):
    """The first of `total` current wishes, those of the buyers with most free credits first."""

    wishes: tuple[MarketWish, ...]
    total: int
