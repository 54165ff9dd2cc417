"""Publishes this node's wishes: public requests for capabilities that lack sellers.

A local program that waits for a seller renews its wish; a wish ends after ten seconds without
renewal.
"""

import logging

import trio

from node.logger.lines import about
from node.machine.beat import await_beat
from node.network.data.service import DataService
from node.place import NodeContext
from node.problem import Problem
from node.schemas.refusals import explain_reason
from node.tasks.planner import TaskPlanner
from node.tasks.schemas import TaskPlanOrder
from node.tasks.wishes.schemas import WishOrder
from protocols.tasks.wishes import WISHES, WISHES_MAX, Wish, encode_wishes

logger = logging.getLogger("econode.wishes")

_LEASE_SECONDS = 10.0
_POLL_SECONDS = 2.0
_VALIDITY_MS = 600_000
"""How long a published list of wishes stays valid, so that it expires if this node stops. A running
node publishes it again after half that time.
"""
_SHORTAGE_PROBLEMS = frozenset(
    {"unknown-capability", "not-served", "needs-not-met", "too-few-fit", "invited-cannot-vote"}
)
"""The types of Problem that mean that a task lacks sellers, so that waiting for one may help."""


async def explain_shortage(planner: TaskPlanner, order: WishOrder) -> str:
    """Say why the wished task has too few sellers now; "" if it has enough.

    Raises Problem for an error that waiting for a seller would not fix.
    """
    plan_order = TaskPlanOrder(order.capability, 1, order.budget, options=order.options)
    try:
        plan = await planner.plan_tasks(plan_order)
    except Problem as problem:
        if problem.type not in _SHORTAGE_PROBLEMS:
            raise
        return problem.detail
    if not plan.bidders:
        return f"no other agent offers {order.capability!r}"
    if order.budget and plan.asks and order.budget < plan.asks[0]:
        return f"agents ask at least {plan.asks[0]} credits, and the budget is {order.budget}"
    shortages = (
        explain_reason(obstacle).detail
        for obstacle in plan.obstacles
        if obstacle.startswith("too_few_")
    )
    return next(shortages, "")


class Wisher:
    """Publishes the wishes that local programs keep renewing, and removes the others."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._data = DataService(node.logs, node.key.public)
        self._leases: dict[Wish, float] = {}
        self._expires_ms = 0
        self._writing = trio.Lock()

    async def renew(self, wish: Wish, shortage: str) -> None:
        """Publish a wish, or keep it published for another `_LEASE_SECONDS`.

        `shortage` says why sellers are lacking, for the log. Problems: too-many-wishes, and those
        of `DataService.set`.
        """
        is_new = wish not in self._leases
        if is_new and len(self._leases) >= WISHES_MAX:
            detail = f"a node may have {WISHES_MAX} different wishes, and this would be one more"
            remedy = "end a command that waits for a seller: see `econode market wishes`"
            raise Problem("too-many-wishes", detail, remedy=remedy, status=409)
        self._leases[wish] = trio.current_time() + _LEASE_SECONDS
        await self._publish()
        if is_new:
            logger.info("wishing for %s: %s", wish.capability, shortage, extra=about("wish_began"))

    async def run(self) -> None:
        """Until cancelled, remove the wishes that no program renews, including those that were
        published before a restart.
        """
        while True:
            await await_beat(_POLL_SECONDS)
            expired = [
                wish for wish, ends_at in self._leases.items() if ends_at <= trio.current_time()
            ]
            for wish in expired:
                del self._leases[wish]
                logger.info(
                    "the wish for %s has ended: no program waits for it any more",
                    wish.capability,
                    extra=about("wish_ended"),
                )
            try:
                await self._publish()
            except Problem as problem:
                logger.warning(
                    "this node cannot update its wishes: %s",
                    problem.detail,
                    extra=about("wishes_stale"),
                )

    async def _publish(self) -> None:
        node = self._node
        value = None
        async with self._writing:
            if self._leases:
                now_ms = node.main.estimate_agreed_ms()
                if self._expires_ms < now_ms + _VALIDITY_MS // 2:
                    self._expires_ms = now_ms + _VALIDITY_MS
                value = encode_wishes(self._leases, self._expires_ms)
            published = node.logs.directory.get_data(node.key.public, *WISHES)
            if value != (None if published is None else published.value):
                await self._data.set(*WISHES, value)
