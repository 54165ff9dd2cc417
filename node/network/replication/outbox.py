"""The queue of items (cards, application data) that wait to be appended to the node's own log."""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

import trio

from crdt.items import Card, LogItem, encode_item
from crdt.replica import ITEM_OVERHEAD
from identity.errors import EconodeError

ITEMS_WAITING_MAX = 4_096
ITEMS_WAITING_BYTES_MAX = 16 * 1024 * 1024
TICKETS_MAX = 256
"""The most queued items whose callers wait for the write."""
ENTRY_ITEMS_MAX = 256
ENTRY_ITEM_BYTES_MAX = 48 * 1024
"""The most item bytes in one entry, so that it fits into one gossip message.

A larger item gets an entry of its own, which peers fetch by anti-entropy.
"""


class OutboxFull(EconodeError):
    """Too many tracked items are queued already."""


@dataclass(eq=False, slots=True)
class Ticket:
    """Tracks one item. `done` is set once it is in the log at `position`, or has a `failure`."""

    done: trio.Event = field(default_factory=trio.Event)
    position: int = -1
    failure: EconodeError | None = None

    def succeed(self, position: int) -> None:
        self.position = position
        self.done.set()

    def fail(self, failure: EconodeError) -> None:
        self.failure = failure
        self.done.set()


@dataclass(frozen=True, slots=True)
class OutboxItem:
    """An encoded item, and the ticket of whoever waits for it."""

    data: bytes
    ticket: Ticket | None
    is_card: bool = False


class Outbox:
    """A bounded FIFO queue of encoded items for the node's own log."""

    def __init__(self) -> None:
        self._waiting: deque[OutboxItem] = deque()
        self._ticket_count = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def put(self, items: Iterable[LogItem]) -> None:
        """Queue items whose callers do not wait for the write.

        If too many such items are queued, the oldest are dropped. A new card (the node's addresses
        and offers) replaces any queued card.
        """
        for item in items:
            is_card = isinstance(item, Card)
            if is_card:
                self._waiting = deque(queued for queued in self._waiting if not queued.is_card)
            self._waiting.append(OutboxItem(encode_item(item), None, is_card))
        untracked = [queued for queued in self._waiting if queued.ticket is None]
        count = len(untracked)
        size = sum(len(queued.data) for queued in untracked)
        dropped: set[int] = set()
        for queued in untracked:
            if count <= ITEMS_WAITING_MAX and size <= ITEMS_WAITING_BYTES_MAX:
                break
            dropped.add(id(queued))
            count = count - 1
            size = size - len(queued.data)
        if dropped:
            self._waiting = deque(queued for queued in self._waiting if id(queued) not in dropped)

    def put_tracked(self, item: LogItem) -> Ticket:
        """Queue an item that is never dropped, and return a ticket to wait on. Raises
        OutboxFull.
        """
        if self._ticket_count >= TICKETS_MAX:
            raise OutboxFull(
                f"{TICKETS_MAX} values wait to be written already, which is the limit for data"
                " that this node publishes"
            )
        ticket = Ticket()
        self._waiting.append(OutboxItem(encode_item(item), ticket))
        self._ticket_count += 1
        return ticket

    def withdraw(self, ticket: Ticket) -> None:
        """Take an item back if it still waits."""
        remaining = deque(queued for queued in self._waiting if queued.ticket is not ticket)
        self._ticket_count -= len(self._waiting) - len(remaining)
        self._waiting = remaining

    def put_back(self, taken: Sequence[OutboxItem]) -> None:
        """Undo `take`."""
        self._waiting.extendleft(reversed(taken))
        self._ticket_count += sum(queued.ticket is not None for queued in taken)

    def take(self) -> list[OutboxItem]:
        """The items of the next entry, within its bounds."""
        taken: list[OutboxItem] = []
        size = 0
        while self._waiting and len(taken) < ENTRY_ITEMS_MAX:
            size += len(self._waiting[0].data) + ITEM_OVERHEAD
            if taken and size > ENTRY_ITEM_BYTES_MAX:
                break
            taken.append(self._waiting.popleft())
            if taken[-1].ticket is not None:
                self._ticket_count -= 1
        return taken
