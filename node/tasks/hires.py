"""Sums up what one of this node's agents has earned by a task, and has paid to others for it."""

import trio

from crdt.tasks import TaskRow
from node.agents.ranking.book import RatingBook
from node.ledger.history import read_earned, read_ended
from node.place import Place
from node.schemas.tasks import Hires
from protocols.calls.rates import MICRO


async def sum_hires(place: Place, row: TaskRow) -> Hires | None:
    """None if no run of the task on this node has ordered anything. Raises Problem."""
    me, path = place.node.key.public, place.node.home.ledger_path
    if row.requester == me or not (orders := await place.services[RatingBook].list_hired(row.task)):
        return None
    tasks = {id_: each.committee for id_, each in orders.items() if each.committee}

    def read() -> tuple[list[int], int | None]:
        costs: list[int] = []
        for committee in set(tasks.values()):
            ids = [bytes.fromhex(id_) for id_, its in tasks.items() if its == committee]
            costs += (cost for _, cost, _ in read_ended(path, committee, ids).values())
        return costs, read_earned(path, place.id, row, me)

    costs, earned = await trio.to_thread.run_sync(read)
    cost = sum(costs) + sum(each.price for each in orders.values()) / MICRO
    return Hires(len(tasks), len(orders) - len(tasks), len(tasks) - len(costs), cost, earned)
