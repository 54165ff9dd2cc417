"""Publishes this node's name, and saves the names that other nodes publish, for commands to
show."""

from contextlib import suppress
from itertools import islice
from math import inf

import trio

from crdt.directory import Place
from crdt.items import Data
from identity.keys import compute_peer_id
from node.features.names.schemas import NameOrder, Names
from node.home import names
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem

_NAME = Place("econode", "name")
"""The namespace and the key under which a node publishes its name, as UTF-8."""
_LOOK_SECONDS = 2.0
_AGAIN_SECONDS = 60.0


class Naming:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._home = node.home.path
        self._me = node.key.public
        self._heard: dict[bytes, bytes] | None = None
        self._written: tuple[int, int] | None = None
        self._own = ""
        self._trouble = ""
        self._again_s = -inf

    def list_warnings(self) -> list[str]:
        return [self._trouble] if self._trouble else []

    async def run(self) -> None:
        while True:
            try:
                self._publish()
                self._note_heard()
                self._trouble = ""
            except Problem as problem:
                self._trouble = f"{problem.where}: {problem.detail}; {problem.remedy}"
            except OSError as error:
                self._trouble = f"cannot keep the names of other nodes: {error}"
            await await_beat(_LOOK_SECONDS)

    def describe(self) -> Names:
        return Names(names.read_names(self._home), _read_heard(self._list_published()))

    def list_shown(self) -> dict[str, str]:
        """The name to show for each PeerId: the nickname that the owner has given it, or else the
        name that the peer has published, marked with `~` because anybody can claim any name.
        """
        shown = {peer: f"~{name}" for peer, name in _read_heard(self._heard or {}).items()}
        with suppress(Problem):  # a warning reports it
            shown |= names.read_names(self._home)
        return shown

    def set(self, order: NameOrder) -> NameOrder:
        names.set_name(self._home, order.peer_id, order.name)
        return order

    def _publish(self) -> None:
        path = self._home / names.FILE
        logs = self._node.logs
        found = path.stat() if path.exists() else None
        if (written := found and (found.st_ino, found.st_mtime_ns)) != self._written:
            self._own = names.read_names(self._home).get(compute_peer_id(self._me), "")
            self._written = written
            self._again_s = -inf
        wanted = self._own.encode()
        known = logs.directory.get_data(self._me, *_NAME)
        is_due = wanted != (known.value if known else b"") and trio.current_time() > self._again_s
        is_ready = is_due and not self._node.main.seat.catch_up.is_behind()
        if is_ready and logs.directory.has_room(self._me, _NAME, len(wanted)):
            logs.append([Data(*_NAME, wanted or None)])
            self._again_s = trio.current_time() + _AGAIN_SECONDS

    def _note_heard(self) -> None:
        if (published := self._list_published()) != self._heard:
            path = self._home / names.CLAIMED_NAMES_FILE
            if published or path.exists():
                names.write_names(path, _read_heard(published))
            self._heard = published

    def _list_published(self) -> dict[bytes, bytes]:
        directory = self._node.logs.directory
        found = ((key, directory.get_data(key, *_NAME)) for key in directory.get_authors())
        values = ((key, each.value) for key, each in found if each and key != self._me)
        return dict(islice(values, names.NAMES_MAX))


def _read_heard(published: dict[bytes, bytes]) -> dict[str, str]:
    texts = {key: value[:256].decode(errors="replace") for key, value in published.items()}
    return {compute_peer_id(key): text for key, text in texts.items() if names.is_name(text)}
