"""The items that peers write in their own logs: sellers' cards, receipts of work, application data.

Items are encoded one by one. An item of a kind that this version does not know stays in the log
and is skipped by the folds: an entry's validity never depends on what its items mean.

A log is a sequence of signed entries by one peer, the writer, and each entry holds items. A fold is
code that computes the current state from them (`directory.py`). An agent is a seller, and its card
is its published offer.
"""

from typing import Annotated

import msgspec

from crdt.facts import Grade, OfferedCapability, Round
from crdt.log import Entry
from identity import schema
from identity.errors import InvalidBytes
from identity.schema import U63, Amount, Digest, Key, Name, TimeMs

ITEM_BYTES_MAX = 128 * 1024
CAPABILITIES_MAX = 64
ADDRESSES_MAX = 16
ADDRESS_CHARS_MAX = 256
VALUE_BYTES_MAX = 64 * 1024

Address = Annotated[str, msgspec.Meta(min_length=1, max_length=ADDRESS_CHARS_MAX)]
"""A multiaddr."""


class LogItem(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag_field="kind"):
    """Base of all items."""


class Card(LogItem, frozen=True, tag="card"):
    """An agent's description of itself; only its newest card counts. `price_hint`, the credits for
    the cheapest task that it does, is not binding."""

    capabilities: Annotated[
        tuple[OfferedCapability, ...], msgspec.Meta(max_length=CAPABILITIES_MAX)
    ]
    addresses: Annotated[tuple[Address, ...], msgspec.Meta(max_length=ADDRESSES_MAX)]
    price_hint: Amount
    expires_ms: TimeMs


class WorkReceipt(LogItem, frozen=True, tag="receipt"):
    """A receipt in which the log's writer grades the work that the account `subject` did in one
    attempt (round) at a task.
    """

    task: Digest
    round: Round
    subject: Key
    grade: Grade


class Data(LogItem, frozen=True, tag="data"):
    """Sets a key of the writer's application data to `value`; None removes the key."""

    namespace: Name
    key: Name
    value: Annotated[bytes, msgspec.Meta(max_length=VALUE_BYTES_MAX)] | None


class Begin(LogItem, frozen=True, tag="begin"):
    """Discards the writer's log before `position`. Items in that part no longer count, so the
    writer must repeat those that it wants to keep. It is valid only as the first item of an entry
    at `position` or later.
    """

    position: U63


AnyItem = Card | WorkReceipt | Data | Begin


def encode_item(item: LogItem) -> bytes:
    return schema.encode(item)


def decode_item(data: bytes) -> AnyItem:
    """Decode one item. Raises InvalidCbor or InvalidSchema."""
    return schema.decode(data, AnyItem, size_max=ITEM_BYTES_MAX)  # type: ignore[arg-type]


_BEGIN_PREFIX = encode_item(Begin(0))[:-1]
"""The first bytes of every encoded `Begin`: all but the position."""


def read_begin(entry: Entry) -> int | None:
    """If `entry` starts with a valid `Begin` item, the position at which its author's log now
    begins; else None.
    """
    if not entry.items or not entry.items[0].startswith(_BEGIN_PREFIX):
        return None
    try:
        item = decode_item(entry.items[0])
    except InvalidBytes:
        return None
    if not isinstance(item, Begin) or item.position > entry.header.position:
        return None
    return item.position
