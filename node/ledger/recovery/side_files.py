"""Rewinds the home's other files when the ledger has lost its newest part for good.

That is so at the first start after `econode ledger rejoin`, and when a committee's only member ends
its wait after a restore. Any other restored node gets the same history back. If `rejoin` had to cut
shared history, too, the files are rewound again once the node has fetched the other history.
"""

import logging
import sqlite3
from contextlib import closing

import trio
from msgspec.structs import replace

from econode.gateways import a2a_tasks
from econode.machine.databases import NewerFormat, open_database
from node.feature import HistoryCut, Rewinder, load_features
from node.grants.book import GrantBook
from node.ledger.recovery.record import write_record
from node.ledger.recovery.splits import Splits
from node.logger.lines import about
from node.place import NodeContext, Place
from node.problem import Problem
from node.services.trading import CATCHING_UP, may_lack_own_operations

logger = logging.getLogger("econode.recovery")

_POLL_SECONDS = 0.1


class _A2aTasks:
    """Rewinds the A2A gateway's record of which token may read which task."""

    async def rewind(self, cut: HistoryCut) -> None:
        node = cut.place.node
        path = node.home.path / a2a_tasks.FILE
        if not (cut.is_exact and path.exists()):
            return
        is_log_whole = await cut.is_log_whole()
        with closing(open_database(path, a2a_tasks.FORMAT)) as db, db:
            lost = []
            for (task,) in db.execute("SELECT task FROM tasks").fetchall():
                rows = [
                    await node.ledger.get_task(committee, bytes.fromhex(task))
                    for committee in [*node.places]
                ]
                if not any(rows) and (is_log_whole or bytes.fromhex(task) in cut.unused_task_ids):
                    lost.append((task,))
            db.executemany("DELETE FROM tasks WHERE task = ?", lost)
            running = [(id_.hex(),) for id_ in cut.place.chain.state.books.tasks]
            db.executemany("UPDATE tasks SET state = 'opened' WHERE task = ?", running)


def list_rewinders() -> dict[str, type[Rewinder]]:
    """The files that refer to the ledger, each with the class of the service that rewinds it."""
    rewinders: dict[str, type[Rewinder]] = {"grants.sqlite3": GrantBook, a2a_tasks.FILE: _A2aTasks}
    for feature in load_features():
        rewinders |= {
            name: service
            for name, service in feature.on_cut.items()
            if not isinstance(service, str)
        }
    return rewinders


class SideFiles:
    """Rewinds each file that refers to the ledger to a `HistoryCut`: the position from which the
    history was discarded. A file that fails raises an alarm, and does not hold up the others."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._alarms: dict[str, str] = {}
        node.services.share(_A2aTasks())
        node.services.late_loads.append(self._finish_rejoin)
        node.obstacles.append(self._find_obstacle)

    async def run(self) -> None:
        while self._get_cuts():
            await trio.sleep(_POLL_SECONDS)
            for place in filter(self._is_ready_to_rewind, list(self._node.places.values())):
                await self.rewind(HistoryCut(place, place.chain.get_position() + 1))
        await trio.sleep_forever()

    def list_alarms(self) -> list[str]:
        return list(self._alarms.values())

    async def rewind(self, cut: HistoryCut) -> None:
        await cut.place.flush()
        for name, service in list_rewinders().items():
            try:
                await self._node.services[service].rewind(cut)
            except (Problem, NewerFormat, sqlite3.Error) as error:
                # An upgrade is no remedy here, since the cut is not applied again after it.
                cause = error.detail if isinstance(error, NewerFormat) else error
                self._alarms[name] = (
                    f"{name} may still refer to the history that was given up at position"
                    f" {cut.position}: {cause}; stop the node, and move the file away"
                )
                logger.error("%s", self._alarms[name], extra=about("file_not_rewound", file=name))
        if cut.is_exact:
            self._forget_cut(cut.place.id.hex())

    async def _finish_rejoin(self) -> None:
        for committee, position in self._get_cuts().items():
            if place := self._node.places.get(bytes.fromhex(committee)):
                await self.rewind(HistoryCut(place, position))
            else:
                self._forget_cut(committee)

    def _get_cuts(self) -> dict[str, int]:
        return self._node.services[Splits].record.cuts

    def _forget_cut(self, committee: str) -> None:
        cuts = dict(self._get_cuts())
        if cuts.pop(committee, None) is not None:
            splits = self._node.services[Splits]
            splits.record = replace(splits.record, cuts=cuts)
            write_record(self._node.home.path, splits.record)

    def _is_ready_to_rewind(self, place: Place) -> bool:
        """Whether the node has fetched the history for which its files were waiting."""
        position = self._get_cuts().get(place.id.hex())
        if position is None or may_lack_own_operations(place):
            return False
        return HistoryCut(place, position).is_exact

    def _find_obstacle(self, place: Place) -> Problem | None:
        """Hold back new operations, which would take the ids of lost tasks and tabs."""
        if not self._is_ready_to_rewind(place):
            return None
        detail = "this node has rejoined, and is rewinding its other files"
        return Problem(CATCHING_UP, detail, remedy="try again", status=503)
