"""Reads the status and results of a submission's tasks.

A pack is a task with many inputs, called items, whose ids are `TASK.NUMBER`. All items of a pack
are read with one request.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from econode.formats.pack_format import ItemResult
    from node.client.client import NodeClient
    from node.schemas.tasks import Task


class Statuses:
    """Reads the status of tasks and items. A pack is fetched once, so an item's status is as of the
    first read of its pack."""

    def __init__(self, client: NodeClient) -> None:
        self._client = client
        self._packs: dict[str, tuple[Task, ...]] = {}

    def read(self, name: str) -> Task:
        """The status of the task or item with this id. Raises Problem."""
        from node.tasks.routes import ITEMS

        pack, is_item, number = name.partition(".")
        if not is_item:
            return self._client.task(name)
        if pack not in self._packs:
            self._packs[pack] = self._client.call(ITEMS, prefix=pack).tasks
        return self._packs[pack][int(number)]


class ResultReader:
    """The results of tasks and items. It keeps the results of the last pack that it read."""

    def __init__(self) -> None:
        self._pack = ""
        self._results: list[ItemResult] = []

    def read(self, client: NodeClient, name: str) -> bytes | None:
        """The result of a task or item; None for an item that the seller rejected or left out.
        Raises Problem."""
        from econode.formats.pack_format import OUTPUT, InvalidPack, decode_results

        pack, is_item, number = name.partition(".")
        if not is_item:
            return client.result(name)
        if pack != self._pack:
            try:
                self._results = decode_results(client.result(pack), client.task(pack).items or 0)
            except InvalidPack:
                return client.result(name)  # the node explains what is wrong
            self._pack = pack
        status, payload = self._results[int(number)]
        return payload if status == OUTPUT else None
