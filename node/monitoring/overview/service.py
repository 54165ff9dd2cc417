"""Builds the owner's overview: this node's credits over the last week, what it sells, and its tasks
that have failed or wait for the owner. The figures cover all committees in which the node has an
account.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator

import trio

from node.home.credits import choose_credits, limit_invitation
from node.membership.seats.book import SeatBook
from node.models.shelf import Shelf
from node.monitoring.overview.holdings import count_unclaimed, list_holdings
from node.monitoring.overview.schemas import Concern, Overview, Period, Sold
from node.monitoring.overview.takings import Takings
from node.monitoring.overview.tally import compute_runway_ms, join_periods
from node.place import NodeContext, Place
from node.schemas.tasks import Task
from node.tasks.jobs.service import Jobs

_COUNTING_SECONDS = 1.0
_TASKS_SHOWN_MAX = 5
_AWAITING_ACCEPTANCE = "acceptance", "accepted"
"""The stage and the verification method of a task whose unchecked result waits for its buyer to
accept or reject it.
"""
Describe = Callable[[str, bytes], Awaitable[Task | None]]
"""Describes a task of the committee with this name, if the ledger has it."""
_RankedTask = tuple[int, Place, bytes]
"""A task's sort key, its committee and its id."""


class Overviews:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public

    async def show(self, describe: Describe) -> Overview:
        places = list(self._node.places.values())
        readers = [place.services[Takings] for place in places]
        with trio.move_on_after(_COUNTING_SECONDS) as counting:
            for reader in readers:
                await reader.update()
        periods = join_periods(reader.tally for reader in readers)
        now_ms = self._node.main.estimate_agreed_ms()
        unclaimed = Period(now_ms, **self._count_unclaimed())
        main_free = self._node.main.chain.state.stake.get(self._me, "free")
        free, bonded, locked, escrow = (
            sum(place.chain.state.stake.get(self._me, bucket) for place in places)
            for bucket in ("free", "bonded", "locked", "escrow")
        )
        failed = [
            (-time_ms, place, task)
            for place, reader in zip(places, readers, strict=True)
            for task, time_ms in reader.tally.failed.items()
        ]
        awaiting = [task for place in places for task in self.list_awaiting(place)]
        gaps = [await reader.find_complete_since_ms() for reader in readers]
        return Overview(
            free=free,
            bonded=bonded,
            held=locked + escrow,
            lasts_ms=compute_runway_ms(free, (*periods, unclaimed), now_ms),
            periods=periods,
            counting=counting.cancelled_caught,
            whole_since_ms=max(filter(None, gaps), default=None),
            selling=tuple(self._list_sold(places)),
            failed=len(failed),
            failures=await _describe_first(failed, describe),
            awaiting=len(awaiting),
            answers=await _describe_first(awaiting, describe),
            unclaimed_earned=unclaimed.earned,
            unclaimed_spent=unclaimed.spent,
            invitation_credits=limit_invitation(choose_credits(self._node.genesis), main_free),
            invitation_seat=self._node.services[SeatBook].may_consent(),
            holdings=tuple(holding for place in places for holding in list_holdings(place)),
        )

    def _count_unclaimed(self) -> Counter[str]:
        """The credits that this node would have "earned" and "spent" if all its tabs were claimed
        now. A seller lets small amounts wait for hours, since each claim costs a fee.
        """
        unclaimed = Counter[str]()
        for tab in self._node.main.chain.state.books.tabs.list_of(self._me):
            category = "earned" if tab.seller == self._me else "spent"
            unclaimed[category] += count_unclaimed(self._node, tab)
        return unclaimed

    def list_awaiting(self, place: Place) -> Iterator[_RankedTask]:
        """Yield the tasks whose results wait for the owner to accept or reject them. Tasks of a
        running `map` or Executor are left out, since that program accepts their results itself.
        """
        jobs = self._node.services[Jobs].settling.tasks
        now_ms = place.estimate_agreed_ms()
        for task in place.chain.state.books.tasks.values():
            if (task.requester, task.stage, task.verification) == (self._me, *_AWAITING_ACCEPTANCE):
                job = jobs.get(task.id.hex())
                if not (job and job[0].is_attended(now_ms)):
                    yield task.stage_deadline_ms, place, task.id

    def _list_sold(self, places: list[Place]) -> Iterator[Sold]:
        states = [place.chain.state for place in places]
        names = {
            capability.id: capability.name
            for state in states
            for capability in state.get_offer(self._me) or ()
        }
        tasks = (task for state in states for task in state.books.tasks.values())
        won = Counter(task.capability for task in tasks if task.executor == self._me)
        for name in sorted(set(names.values())):  # `native` has an id for each Python version
            ids = [id_ for id_ in names if names[id_] == name]
            load = max(map(self._node.executor.get_load, ids), key=lambda load: len(load.runs_ms))
            count = sum(won[id_] for id_ in ids)
            busy = max(map(self._node.executor.count_busy_workers, ids))
            yield Sold(name, count, load.held, load.workers, load.mean_ms or None, busy)
        for name, model in sorted(self._node.services[Shelf].own.items()):
            calls = model.server.under_way
            yield Sold(name, 0, calls, model.jobs, None, min(calls, model.jobs))


async def _describe_first(candidates: list[_RankedTask], describe: Describe) -> tuple[Concern, ...]:
    first = sorted(candidates, key=lambda candidate: candidate[0])[:_TASKS_SHOWN_MAX]
    tasks = [(place.name, await describe(place.name, id_)) for _, place, id_ in first]
    return tuple(Concern(name, task) for name, task in tasks if task)
