"""Implements the API for application data: key-value pairs that each node publishes in its own
signed log."""

import base64
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Protocol

import trio

from crdt.directory import DataAddress, Register, Touched
from crdt.items import Data, LogItem
from crdt.replica import ReplicaFull
from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from node.ledger.views import PeerLogs
from node.network.data import schemas
from node.network.data.schemas import VALUES_PAGE_BYTES_MAX, VALUES_PER_PAGE_MAX
from node.network.replication.outbox import OutboxFull
from node.network.replication.peer_logs import LogClosed
from node.problem import Problem
from protocols.wildcards import is_match

SET_SECONDS_MAX = 30.0
"""The longest wait for a write.

A node that lost its log cannot write until members have confirmed that it has all entries back.
"""
CHANGES_PER_READ = 16


class DataLogs(PeerLogs, Protocol):
    """The interface through which `DataService` reads the signed logs of peers and writes to this
    node's own.

    It is a part of `node.network.replication.peer_logs.Logs`.
    """

    async def write(self, item: LogItem) -> int: ...


class DataService:
    """Publishes key-value pairs in this node's own signed log, and reads those that peers have
    published in theirs.

    `me` is the key of this node's own log. Methods may raise `Problem`, and may be cancelled; the
    conventions of `NodeService` apply.
    """

    def __init__(self, logs: DataLogs, me: bytes) -> None:
        self._logs = logs
        self._me = me

    async def set(self, namespace: str, key: str, value: bytes | None) -> schemas.DataWritten:
        """Set one of this node's values, or remove it if `value` is None.

        Returns once the change is in this node's log on disk; peers receive it later. Problems:
        data-full, log-closed, log-not-ready.
        """
        place = DataAddress(namespace, key)
        if value is not None:
            self._check_quota(place, len(value))
        position = await self._write(Data(namespace, key, value))
        stored = self._logs.directory.get_data(self._me, namespace, key)
        if value is not None and (stored is None or stored.position < position):
            self._check_quota(place, len(value))  # a concurrent write may have used up the quota
        return schemas.DataWritten(
            peer_id=compute_peer_id(self._me), namespace=namespace, key=key, position=position
        )

    async def _write(self, item: LogItem) -> int:
        try:
            with trio.move_on_after(SET_SECONDS_MAX):
                return await self._logs.write(item)
        except LogClosed as error:
            raise Problem("log-closed", str(error), status=409) from None
        except ReplicaFull as error:
            raise Problem("data-full", str(error), status=507) from None
        except OutboxFull as error:
            raise Problem(
                "log-not-ready", str(error), remedy="try again in a moment", status=503
            ) from None
        raise Problem(
            "log-not-ready",
            "this node cannot publish data yet: it must first learn from the committee's members"
            " what it published before, and too few have answered",
            remedy="see `econode peers`: are enough members connected?",
            status=503,
        )

    def _check_quota(self, place: DataAddress, size: int) -> None:
        if not self._logs.directory.has_room(self._me, place, size):
            raise Problem(
                "data-full",
                "this node's data has reached the limit of keys or bytes per peer",
                remedy="remove values: econode data remove NAMESPACE KEY",
                status=409,
            )

    async def get(
        self, namespace: str, key: str, peer: str | None, cursor: str | None
    ) -> schemas.DataPage:
        await trio.lowlevel.checkpoint()
        values: list[schemas.DataValue] = []
        size = 0
        for author in self._select_authors(peer):
            register = self._logs.directory.get_data(author, namespace, key)
            if register is None or (cursor is not None and author.hex() <= cursor):
                continue
            size += len(register.value)
            if values and (size > VALUES_PAGE_BYTES_MAX or len(values) >= VALUES_PER_PAGE_MAX):
                next_cursor = parse_peer_id(values[-1].peer_id).hex()
                return schemas.DataPage(values=tuple(values), next=next_cursor)
            values.append(self._describe(author, DataAddress(namespace, key), register))
        return schemas.DataPage(values=tuple(values), next=None)

    async def list(
        self, namespace: str, peer: str | None, cursor: str | None, limit: int
    ) -> schemas.DataKeys:
        await trio.lowlevel.checkpoint()
        keys: list[schemas.DataKey] = []
        after = None if cursor is None else _parse_cursor(cursor)
        for author in self._select_authors(peer):
            for key, register in self._logs.directory.list_namespace(author, namespace).items():
                if after is not None and (author, key) <= after:
                    continue
                if len(keys) == limit:
                    next_cursor = _make_cursor(keys[-1])
                    return schemas.DataKeys(namespace=namespace, keys=tuple(keys), next=next_cursor)
                keys.append(
                    schemas.DataKey(
                        peer_id=compute_peer_id(author),
                        key=key,
                        size_bytes=len(register.value),
                        position=register.position,
                        time_ms=register.time_ms,
                    )
                )
        return schemas.DataKeys(namespace=namespace, keys=tuple(keys), next=None)

    @contextmanager
    def watch(
        self, namespace: str, key: str, peer: str | None, wildcard: bool = False
    ) -> Iterator[DataWatch]:
        """Watch a key's changes, at all peers or at one. With `wildcard`, `key` is a pattern."""
        watched = None if peer is None else _parse_peer(peer)
        watch = DataWatch(
            self, DataAddress(namespace, key), watched, self._select_authors(peer), wildcard
        )
        self._logs.add_listener(watch.hear)
        try:
            yield watch
        finally:
            self._logs.remove_listener(watch.hear)

    def look(self, author: bytes, place: DataAddress) -> schemas.DataValue | None:
        """Return an author's value at `place`, a namespace and key; None if there is none."""
        register = self._logs.directory.get_data(author, *place)
        if register is None:
            return None
        return self._describe(author, place, register)

    def list_keys(self, author: bytes, namespace: str) -> Iterable[str]:
        return self._logs.directory.list_namespace(author, namespace)

    def _select_authors(self, peer: str | None) -> Iterable[bytes]:
        if peer is None:
            return self._logs.directory.get_authors()
        return [_parse_peer(peer)]

    def _describe(self, author: bytes, place: DataAddress, register: Register) -> schemas.DataValue:
        try:
            text = register.value.decode()
        except UnicodeDecodeError:
            text = None
        return schemas.DataValue(
            peer_id=compute_peer_id(author),
            namespace=place.namespace,
            key=place.key,
            base64=base64.b64encode(register.value).decode(),
            text=text,
            size_bytes=len(register.value),
            position=register.position,
            time_ms=register.time_ms,
            frozen=self._logs.directory.is_frozen(author),
        )


class DataWatch:
    """A subscription to changes of the values that peers publish under a key or a pattern.

    It queues the keys that changed, not their values, so a slow reader has at most one pending
    change per author and key.
    """

    def __init__(
        self,
        data: DataService,
        place: DataAddress,
        watched: bytes | None,
        authors: Iterable[bytes],
        wildcard: bool = False,
    ) -> None:
        self._data = data
        self._place = place
        self._watched_author = watched
        self._wildcard = wildcard
        self._pending = dict.fromkeys(
            (author, key)
            for author in authors
            for key in (data.list_keys(author, place.namespace) if wildcard else [place.key])
            if self._is_watched(key)
        )
        self._reported: set[tuple[bytes, str]] = set()
        self._has_sent_ready = False
        self._changed = trio.Event()

    def _is_watched(self, key: str) -> bool:
        if self._wildcard:
            return is_match(self._place.key, key)
        return key == self._place.key

    def hear(self, touched: Touched) -> None:
        """Queue the watched keys that an author's new log entries have changed."""
        if self._watched_author not in (None, touched.author):
            return
        for place in touched.data:
            if place.namespace == self._place.namespace and self._is_watched(place.key):
                author_and_key = (touched.author, place.key)
                if author_and_key in self._reported or self._data.look(touched.author, place):
                    self._pending[author_and_key] = None
                    self._changed.set()
                else:  # removed before it was reported: do not let such keys pile up
                    self._pending.pop(author_and_key, None)

    async def next(self) -> tuple[schemas.DataChange, ...]:
        """Wait for changes and return them. A cancelled call loses none."""
        await trio.lowlevel.checkpoint()
        while True:
            changes = self._pop_changes()
            if changes:
                return tuple(changes)
            if not self._has_sent_ready:
                self._has_sent_ready = True
                return (schemas.DataChange(ready=True),)
            self._changed = trio.Event()
            await self._changed.wait()

    def _pop_changes(self) -> list[schemas.DataChange]:
        changes: list[schemas.DataChange] = []
        while self._pending and len(changes) < CHANGES_PER_READ:
            author, key = author_and_key = next(iter(self._pending))
            del self._pending[author_and_key]
            value = self._data.look(author, DataAddress(self._place.namespace, key))
            if value is not None:
                self._reported.add(author_and_key)
            elif author_and_key in self._reported:
                self._reported.discard(author_and_key)
            else:
                continue  # removed before the reader saw it
            reported_key = key if self._wildcard else None
            changes.append(
                schemas.DataChange(peer_id=compute_peer_id(author), value=value, key=reported_key)
            )
        return changes


def _parse_peer(text: str) -> bytes:
    try:
        return parse_peer_id(text)
    except InvalidKey as error:
        raise Problem("invalid-request", str(error), where="peer") from None


def _make_cursor(last: schemas.DataKey) -> str:
    return f"{parse_peer_id(last.peer_id).hex()}.{last.key.encode().hex()}"


def _parse_cursor(cursor: str) -> tuple[bytes, str]:
    author, _, key = cursor.partition(".")
    try:
        return bytes.fromhex(author), bytes.fromhex(key).decode()
    except ValueError:
        raise Problem(
            "invalid-request", "cursor must be the `next` value of the previous page"
        ) from None
