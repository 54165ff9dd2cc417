"""Keeps a peer's own log at a bounded size.

A log is a sequence of signed entries, whose items are the peer's offer and application data. An
item is valid until a later one overrides it. The replica is this node's store of all peers' logs.

When its log grows too long, the peer writes a `crdt.items.Begin`, an item that tells readers to
drop all entries before a position. In the same entry it repeats the items of the dropped part that
are still valid.

Peers of older releases do not know `Begin`, and can follow a log only while others still keep the
entries that they lack. That is why the limits are generous.
"""

from crdt.directory import Directory
from crdt.items import Begin, LogItem, encode_item
from crdt.replica import ITEM_OVERHEAD, Replica

ENTRIES_KEPT_MAX = 10_000
BYTES_KEPT_MAX = 8 * 1024 * 1024
"""A log discards its older half once it exceeds ENTRIES_KEPT_MAX entries, or this many bytes plus
three times the size of its current values.
"""
AGAIN_BYTES_MAX = 256 * 1024
"""The most bytes of still valid items that one entry repeats. If the part to discard has more, a
smaller part is discarded for now.
"""


def plan_begin(
    replica: Replica, directory: Directory, author: bytes, *, is_full: bool = False
) -> list[bytes]:
    """Plan the entry that shortens `author`'s log, and return its encoded items: a `Begin`, and the
    items to repeat. Empty while the log is short enough. If the replica `is_full`, the plan tries
    to discard all existing entries, and not only the older half.
    """
    count = replica.get_count(author)
    start = replica.get_start(author)
    bytes_max = BYTES_KEPT_MAX + 3 * directory.count_data_bytes(author)
    if is_full:
        begin = count
    elif count - start > ENTRIES_KEPT_MAX or replica.get_bytes(author) > bytes_max:
        begin = replica.find_start(author, ENTRIES_KEPT_MAX // 2, bytes_max // 2)
    else:
        return []
    repeated: list[tuple[int, bytes]] = []
    size = 0
    for position, item in directory.list_said(author):
        if position >= begin:
            break
        encoded = encode_item(item)
        repeated.append((position, encoded))
        size += len(encoded) + ITEM_OVERHEAD
        if size > AGAIN_BYTES_MAX:
            begin = position
    if begin <= start:
        return []
    items: list[LogItem] = [Begin(begin)]
    return [*map(encode_item, items), *(data for position, data in repeated if position < begin)]
