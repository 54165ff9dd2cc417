"""Keeps the model servers that config.toml lists on offer while the node runs, and waits for those
that are down.

The `[[model_server]]` tables are read again when the file changes, so no restart is needed.
"""

from contextlib import closing
from pathlib import Path

import trio
from msgspec.structs import replace

from node.home.config_calls import ModelServer
from node.home.config_file import load_config
from node.machine.beat import await_beat
from node.models.discovery import (
    LIST_SECONDS,
    Discovery,
    ModelInventory,
    complete_url,
    make_offer,
)
from node.models.keys import FILE, read_keys
from node.models.shelf import Shelf
from node.place import NodeContext
from node.problem import Problem

_RENEW_SECONDS = 1.0
_Entry = tuple[ModelServer, str]
"""A server's table, and its API key."""


class PermanentOffers:
    """Renews the offer of each [[model_server]] every second, as `econode serve --openai` does."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._shelf = node.services[Shelf]
        self._scopes: dict[_Entry, trio.CancelScope] = {}
        self._warnings: dict[_Entry, tuple[str, ...]] = {}
        self._config_error = ""

    async def run(self) -> None:
        home = self._node.home
        stamps = None
        self._scopes.clear()
        async with trio.open_nursery() as nursery:
            while True:
                current_stamps = [
                    _read_file_stamp(path) for path in (home.config_path, home.path / FILE)
                ]
                if current_stamps != stamps:
                    stamps = current_stamps
                    await self._reload(nursery)
                await await_beat(_RENEW_SECONDS)

    def list_warnings(self) -> list[str]:
        notes = [
            f"the model server {table.url}: {note}"
            for table, key in self._scopes
            for note in self._warnings.get((table, key), ())
        ]
        return [*notes, self._config_error] if self._config_error else notes

    async def _reload(self, nursery: trio.Nursery) -> None:
        try:
            entries = await trio.to_thread.run_sync(self._read_entries)
        except Problem as problem:
            self._config_error = (
                f"model servers stay as they were: {problem.where}: {problem.detail}"
            )
            return
        self._config_error = ""
        self._shelf.permanent = {table.url for table, _ in entries}
        for entry in self._scopes.keys() - set(entries):
            self._scopes.pop(entry).cancel()
            self._warnings.pop(entry, None)
            removed_table, _ = entry
            self._shelf.withdraw(removed_table.url)
        for entry in entries:
            if entry not in self._scopes:
                self._scopes[entry] = trio.CancelScope()
                nursery.start_soon(self._keep_offered, entry, self._scopes[entry])

    def _read_entries(self) -> list[_Entry]:
        """Read each server's table and API key from the node's files. Raises Problem."""
        home = self._node.home
        tables = dict[str, ModelServer]()
        for table in load_config(home.config_path).model_server:
            if tables.setdefault(complete_url(table.url), table) is not table:
                detail = f"expected one [[model_server]] for {table.url}, got several: merge them"
                raise Problem("invalid-config", detail, where=str(home.config_path))
        keys = read_keys(home.path) if tables else {}
        return [(replace(table, url=url), keys.get(url, "")) for url, table in tables.items()]

    async def _keep_offered(self, entry: _Entry, scope: trio.CancelScope) -> None:
        table, key = entry
        with scope:
            try:
                discovery = Discovery(table.url, key, table.models, table.name)
            except Problem as problem:
                self._warnings[entry] = (_explain(problem),)
                return
            poller = _ModelPoller(discovery)
            with closing(discovery):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(poller.run)
                    while True:
                        await await_beat(_RENEW_SECONDS)
                        self._warnings[entry] = self._renew(entry, poller.inventory)

    def _renew(self, entry: _Entry, inventory: ModelInventory) -> tuple[str, ...]:
        """Renew the offer of a server's models. Returns the reasons why any of them is not
        offered."""
        offer = make_offer(*entry, inventory)
        try:
            return (*inventory.left_out, *self._shelf.offer(offer, is_permanent=True).left_out)
        except Problem as problem:
            return (_explain(problem),)


class _ModelPoller:
    """Polls a server's model list. This runs apart from the renewal of the offer, so that a slow
    server does not make its offer expire."""

    def __init__(self, discovery: Discovery) -> None:
        self._discovery = discovery
        self.inventory = ModelInventory((), (), 1)

    async def run(self) -> None:
        while True:
            try:
                fetch = self._discovery.fetch_inventory
                self.inventory = await trio.to_thread.run_sync(fetch, abandon_on_cancel=True)
            except Problem as problem:
                self.inventory = ModelInventory((), (_explain(problem),), self.inventory.jobs)
            await await_beat(LIST_SECONDS if self.inventory.models else _RENEW_SECONDS)


def _explain(problem: Problem) -> str:
    return "; ".join(filter(None, (f"nothing is offered: {problem.detail}", problem.remedy)))


def _read_file_stamp(path: Path) -> tuple[int, int, int] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns, status.st_size
