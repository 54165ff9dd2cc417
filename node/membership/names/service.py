"""Publishes this node's name, and saves the names that other nodes publish, for commands to
show."""

from contextlib import suppress
from itertools import islice
from math import inf

import trio

from crdt.directory import DataAddress
from crdt.items import Data
from econode.schemas.peers import Names
from identity.keys import compute_peer_id
from node.home import names
from node.machine.beat import await_beat
from node.membership.names.schemas import NameOrder
from node.place import NodeContext
from node.problem import Problem

_NAME = DataAddress("econode", "name")
"""The namespace and the key under which a node publishes its name, as UTF-8."""
_POLL_SECONDS = 2.0
_REPUBLISH_SECONDS = 60.0


class Naming:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._home = node.home.path
        self._me = node.key.public
        self._claims: dict[bytes, bytes] | None = None
        self._file_version: tuple[int, int] | None = None
        self._own_name = ""
        self._warning = ""
        self._republish_at = -inf

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    async def run(self) -> None:
        while True:
            try:
                self._publish()
                self._save_claims()
                self._warning = ""
            except Problem as problem:
                self._warning = f"{problem.where}: {problem.detail}; {problem.remedy}"
            except OSError as error:
                self._warning = f"cannot keep the names of other nodes: {error}"
            await await_beat(_POLL_SECONDS)

    def describe(self) -> Names:
        return Names(names.read_names(self._home), _decode_claims(self._list_published()))

    def list_shown(self) -> dict[str, str]:
        """The name to show for each PeerId: the nickname that the owner has given it, or else the
        name that the peer has published, marked with `~` because anybody can claim any name.
        """
        shown = {peer: f"~{name}" for peer, name in _decode_claims(self._claims or {}).items()}
        with suppress(Problem):  # a warning reports it
            shown |= names.read_names(self._home)
        return shown

    def set(self, order: NameOrder) -> NameOrder:
        names.set_name(self._home, order.peer_id, order.name)
        return order

    def _publish(self) -> None:
        path = self._home / names.FILE
        logs = self._node.logs
        stat = path.stat() if path.exists() else None
        file_version = (stat.st_ino, stat.st_mtime_ns) if stat else None
        if file_version != self._file_version:
            self._own_name = names.read_names(self._home).get(compute_peer_id(self._me), "")
            self._file_version = file_version
            self._republish_at = -inf
        name = self._own_name.encode()
        entry = logs.directory.get_data(self._me, *_NAME)
        published_name = entry.value if entry else b""
        is_due = name != published_name and trio.current_time() > self._republish_at
        is_ready = is_due and not self._node.main.seat.catch_up.is_behind()
        if is_ready and logs.directory.has_room(self._me, _NAME, len(name)):
            logs.append([Data(*_NAME, name or None)])
            self._republish_at = trio.current_time() + _REPUBLISH_SECONDS

    def _save_claims(self) -> None:
        if (published := self._list_published()) != self._claims:
            path = self._home / names.CLAIMED_NAMES_FILE
            if published or path.exists():
                names.write_names(path, _decode_claims(published))
            self._claims = published

    def _list_published(self) -> dict[bytes, bytes]:
        directory = self._node.logs.directory
        entries = ((key, directory.get_data(key, *_NAME)) for key in directory.get_authors())
        values = ((key, entry.value) for key, entry in entries if entry and key != self._me)
        return dict(islice(values, names.NAMES_MAX))


def _decode_claims(published: dict[bytes, bytes]) -> dict[str, str]:
    texts = {key: value[:256].decode(errors="replace") for key, value in published.items()}
    return {compute_peer_id(key): text for key, text in texts.items() if names.is_name(text)}
