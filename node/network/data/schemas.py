"""API responses for application data: key-value pairs that each node publishes in its own signed
log.

See docs/extras/application-data.md.
"""

from collections.abc import Iterable, Iterator

from node.schemas.answer import Answer

VALUES_PER_PAGE_MAX = 256
VALUES_PAGE_BYTES_MAX = 1 << 20
"""The most bytes of values in one page; the first value is returned whatever its size."""
KEYS_PER_PAGE_MAX = 500


class DataWritten(Answer, frozen=True):
    """Confirms that this node published or removed a value. The change is recorded at `position` in
    the node's own signed log."""

    peer_id: str
    namespace: str
    key: str
    position: int


class DataValue(Answer, frozen=True):
    """A value that the peer `peer_id` published under a key, in its own signed log.

    `position` is that of the log entry, and `time_ms` is the entry's time as claimed by its author.
    `text` is the value if it is UTF-8, else None. Frozen means that the author later signed two
    conflicting versions of its log, and its entries from there on are ignored.
    """

    peer_id: str
    namespace: str
    key: str
    base64: str
    text: str | None
    size_bytes: int
    position: int
    time_ms: int
    frozen: bool


class DataPage(Answer, frozen=True):
    """One page of the values that different peers have published under the same key.

    The values are sorted by peer. `next` is the cursor of the next page, None at the end.
    """

    values: tuple[DataValue, ...]
    next: str | None


class DataKey(Answer, frozen=True):
    """A key under which a peer has published a value, listed without the value."""

    peer_id: str
    key: str
    size_bytes: int
    position: int
    time_ms: int


class DataKeys(Answer, frozen=True):
    """The keys under which peers have published values in one namespace, sorted by peer and key."""

    namespace: str
    keys: tuple[DataKey, ...]
    next: str | None


class DataChange(Answer, frozen=True):
    """One event in the stream that reports changes to the values that peers publish under a key.

    The stream starts with one event per existing value, then one with only `ready`, then one per
    change; `value` is None for a removal. If changes arrive faster than they are read, only the
    latest is sent.
    """

    peer_id: str | None = None
    value: DataValue | None = None
    ready: bool = False
    key: str | None = None
    """The key that changed, in a stream with `wildcard`."""


def sift_changes(
    changes: Iterable[DataChange], shown: dict[str, DataValue]
) -> Iterator[DataChange]:
    """Yield only the changes that a client has not seen yet, after its stream has reconnected.

    `shown` holds the values that the client has seen, and is updated. A new stream begins with all
    current values, followed by a `ready` event. A value in `shown` that has not come by then was
    removed meanwhile, so a removal is yielded for it.
    """
    missing = set(shown)
    for change in changes:
        if change.ready:
            for peer_and_key in sorted(missing):
                del shown[peer_and_key]
                peer, _, key = peer_and_key.partition(" ")
                yield DataChange(peer_id=peer, key=key or None)
            missing.clear()
            yield change
            continue
        peer_and_key = " ".join(filter(None, (change.peer_id, change.key)))
        missing.discard(peer_and_key)
        if change.value is None:
            if shown.pop(peer_and_key, None) is not None:
                yield change
        elif shown.get(peer_and_key) != change.value:
            shown[peer_and_key] = change.value
            yield change
