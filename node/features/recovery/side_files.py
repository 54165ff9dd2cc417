"""Rewinds the home's other files when the ledger has lost its newest part for good.

That is so at the first start after `econode ledger rejoin`, and when a committee's only member ends
its wait after a restore. Any other restored node gets the same history back.
"""

import logging
import sqlite3
from contextlib import closing

from msgspec.structs import replace

from node.feature import Cut, Rewinder, load_features
from node.features.recovery.record import write_record
from node.features.recovery.splits import Splits
from node.grants.book import GrantBook
from node.logger.lines import about
from node.place import NodeContext
from node.problem import Problem

logger = logging.getLogger("econode.recovery")

_A2A_FILE = "a2a.sqlite3"


class _A2aTasks:
    """Rewinds the A2A gateway's record of which token may read which task."""

    async def rewind(self, cut: Cut) -> None:
        node = cut.place.node
        path = node.home.path / _A2A_FILE
        if not path.exists():
            return
        with closing(sqlite3.connect(path)) as db, db:
            lost = []
            for (task,) in db.execute("SELECT task FROM tasks").fetchall():
                rows = [await node.ledger.get_task(x, bytes.fromhex(task)) for x in [*node.places]]
                if not any(rows):
                    lost.append((task,))
            db.executemany("DELETE FROM tasks WHERE task = ?", lost)
            running = [(id_.hex(),) for id_ in cut.place.chain.state.books.tasks]
            db.executemany("UPDATE tasks SET state = 'opened' WHERE task = ?", running)


def list_rewinders() -> dict[str, type[Rewinder]]:
    """The files that refer to the ledger, each with the class of the service that rewinds it."""
    found: dict[str, type[Rewinder]] = {"grants.sqlite3": GrantBook, _A2A_FILE: _A2aTasks}
    for feature in load_features():
        found |= {name: by for name, by in feature.on_cut.items() if not isinstance(by, str)}
    return found


class SideFiles:
    """Has each file rewound. One that fails raises an alarm, and does not hold up the others."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._alarms: dict[str, str] = {}
        node.services.share(_A2aTasks())
        node.services.late_loads.append(self._finish_rejoin)

    def list_alarms(self) -> list[str]:
        return list(self._alarms.values())

    async def rewind(self, cut: Cut) -> None:
        await cut.place.flush()
        for name, service in list_rewinders().items():
            try:
                await self._node.services[service].rewind(cut)
            except (Problem, sqlite3.Error) as error:
                self._alarms[name] = (
                    f"{name} may still refer to the history that was given up at position"
                    f" {cut.position}: {error}; stop the node, and move the file away"
                )
                logger.error("%s", self._alarms[name], extra=about("file_not_rewound", file=name))

    async def _finish_rejoin(self) -> None:
        splits = self._node.services[Splits]
        if not splits.record.cuts:
            return
        for committee, position in splits.record.cuts.items():
            if place := self._node.places.get(bytes.fromhex(committee)):
                await self.rewind(Cut(place, position))
        splits.record = replace(splits.record, cuts={})
        write_record(self._node.home.path, splits.record)
