"""A fair queue of peers' messages, for the one task that handles them.

Committee members' items come first. All other peers together get a share of the task's time, and
wait once they have used it. Within each group, the peer that has used the least time is next. So a
peer that sends many or costly messages delays only itself.
"""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Self

import trio

from node.network.links.rate import SharedTimeBudget
from protocols.bounded import put_newest

OTHERS_SHARE = 0.25
"""The share of the time, and of the queue's bytes, for all non-members together."""
OTHERS_BURST_SECONDS = 0.02
"""The time that non-members may use in one burst after an idle period."""
DEBT_SECONDS_MAX = 0.5
"""The cap on non-members' time debt. More than this is probably a stall of the machine."""
KNOWN_MAX = 2_048  # peers whose used time is remembered
FIRST_MAX = 16  # items in the fast queue
FIRST_BYTES_MAX = 4_096  # size of one item in the fast queue
PAUSE_SECONDS_MIN = 0.0001
ROOM_SECONDS = 0.25
"""The longest time before a producer that waits for queue space tries again."""


def fits(size: int, own: int, free: int) -> bool:
    """Whether a peer that already occupies `own` units of a queue may add `size` more, when `free`
    units are left.

    A peer may not occupy more than it leaves free for others. Its first item only has to fit.
    """
    return size <= free and (own == 0 or own + size <= free - size)


@dataclass(slots=True)
class _PeerQueue[T]:
    """One peer's items with their sizes, oldest first."""

    items: deque[tuple[T, int]] = field(default_factory=deque)
    bytes: int = 0


class _Lane[T]:
    """The queued items of one group of peers: the members, or all others."""

    def __init__(self, count_max: int, bytes_max: int) -> None:
        self._waiting: dict[bytes, _PeerQueue[T]] = {}
        self._free_count = count_max
        self._free_bytes = bytes_max
        self._used_seconds: dict[bytes, float] = {}
        """The handling time that each peer has used, in seconds. A peer that was idle is raised to
        `_baseline_seconds`, the time of the peers served lately, so that it cannot save up turns.
        """
        self._baseline_seconds = 0.0
        self.count = 0

    def put(self, peer: bytes, item: T, size: int) -> bool:
        queue = self._waiting.get(peer)
        own_count, own_bytes = (len(queue.items), queue.bytes) if queue else (0, 0)
        if not fits(1, own_count, self._free_count) or not fits(size, own_bytes, self._free_bytes):
            return False
        if queue is None:
            queue = self._waiting[peer] = _PeerQueue()
        queue.items.append((item, size))
        queue.bytes += size
        self._free_count -= 1
        self._free_bytes -= size
        self.count += 1
        return True

    def has_items_from(self, peer: bytes) -> bool:
        return peer in self._waiting

    def pop_next(self) -> tuple[bytes, T]:
        """Remove the next item, and return it with its peer. The lane must not be empty."""
        peer = min(self._waiting, key=lambda key: self._used_seconds.get(key, 0.0))
        queue = self._waiting[peer]
        item, size = queue.items.popleft()
        queue.bytes -= size
        if not queue.items:
            del self._waiting[peer]
        self._free_count += 1
        self._free_bytes += size
        self.count -= 1
        self._baseline_seconds = max(self._baseline_seconds, self._used_seconds.get(peer, 0.0))
        return peer, item

    def charge(self, peer: bytes, seconds: float) -> None:
        used_seconds = max(self._used_seconds.get(peer, 0.0), self._baseline_seconds) + seconds
        put_newest(self._used_seconds, peer, used_seconds, KNOWN_MAX)


class PeerTurns[T]:
    """Items of peers in a fair order. One task receives them, and says with `charge` what each
    cost."""

    def __init__(
        self,
        is_member: Callable[[bytes], bool],
        count_max: int,
        bytes_max: int,
        read_seconds: Callable[[], float] = trio.current_time,
        sharing: SharedTimeBudget | None = None,
    ) -> None:
        """Members may queue `count_max` items and `bytes_max` bytes in all. Non-members together
        may queue `count_max` items, too, but only OTHERS_SHARE of `bytes_max`.
        """
        self._is_member = is_member
        self._read_seconds = read_seconds
        self._members: _Lane[T] = _Lane(count_max, bytes_max)
        self._others: _Lane[T] = _Lane(count_max, int(bytes_max * OTHERS_SHARE))
        self._fast_queue_max = min(FIRST_MAX, count_max // 4)
        self._credit_seconds = OTHERS_BURST_SECONDS
        self._refilled_at = -math.inf
        self._get_multiplier = (sharing or SharedTimeBudget()).join(
            lambda: self._compute_pause() > 0
        )
        self._fast_queue: deque[T] = deque()
        """The fast queue: members' small items that arrived while both lanes were empty."""
        self._wakeup = trio.Event()
        self._blocked_producers: dict[bytes, trio.Event] = {}

    def __len__(self) -> int:
        return len(self._fast_queue) + self._members.count + self._others.count

    def put(self, peer: bytes, item: T, size: int = 0) -> bool:
        """Queue an item. Returns False if there is no room for more from this peer."""
        if not self.put_quietly(peer, item, size):
            return False
        self._wakeup.set()
        return True

    def put_quietly(self, peer: bytes, item: T, size: int) -> bool:
        """Like `put`, but without waking the receiver: the caller calls `wake`, or takes
        the item.
        """
        return self._find_lane(peer).put(peer, item, size)

    def put_first(self, item: T, size: int) -> bool:
        """A fast `put_quietly` for a member's small item, which skips the fairness accounting.

        Returns False if the item is large, the fast queue is full, or other items wait for a turn.
        """
        if self._members.count or self._others.count or size > FIRST_BYTES_MAX:
            return False
        if len(self._fast_queue) >= self._fast_queue_max:
            return False
        self._fast_queue.append(item)
        return True

    async def put_wait(self, peer: bytes, item: T, size: int = 0) -> None:
        """`put` as soon as there is room."""
        while not self.put(peer, item, size):
            event = self._blocked_producers[peer] = trio.Event()
            with trio.move_on_after(ROOM_SECONDS):
                await event.wait()

    def charge(self, peer: bytes, seconds: float) -> None:
        """Charge the peer for `seconds` of the task's time."""
        if self._is_member(peer):
            self._members.charge(peer, seconds)
        else:
            self._others.charge(peer, seconds)
            self._credit_seconds = max(
                self._credit_seconds - seconds * self._get_multiplier(), -DEBT_SECONDS_MAX
            )

    def receive_nowait(self) -> T:
        """The next item. Raises trio.WouldBlock if there is none, or non-members must wait."""
        if self._fast_queue:
            return self._fast_queue.popleft()
        if self._members.count:
            lane = self._members
        elif self._others.count and self._compute_pause() <= 0:
            lane = self._others
        else:
            raise trio.WouldBlock
        peer, item = lane.pop_next()
        producer = self._blocked_producers.pop(peer, None)
        if producer is None and self._blocked_producers:
            producer = self._blocked_producers.pop(next(iter(self._blocked_producers)))
        if producer is not None:
            producer.set()
        return item

    async def receive(self) -> T:
        """The next item, as soon as there is one. For one task at a time."""
        await trio.lowlevel.checkpoint_if_cancelled()
        has_waited = False
        while True:
            try:
                item = self.receive_nowait()
            except trio.WouldBlock:
                await self._wait_for_wakeup()
                has_waited = True
                continue
            if not has_waited:
                await trio.lowlevel.cancel_shielded_checkpoint()
            return item

    async def wait(self) -> None:
        """Wait until there may be an item for `receive_nowait`, or `wake` is called."""
        if self._fast_queue or self._members.count:
            await trio.lowlevel.checkpoint()
        else:
            await self._wait_for_wakeup()

    def wake(self) -> None:
        self._wakeup.set()

    async def _wait_for_wakeup(self) -> None:
        self._wakeup = trio.Event()
        if not self._others.count:
            await self._wakeup.wait()
            return
        with trio.move_on_after(self._compute_pause()):
            await self._wakeup.wait()

    def _find_lane(self, peer: bytes) -> _Lane[T]:
        """The peer's lane. A new member stays in its old lane until its items there are gone."""
        if self._others.has_items_from(peer):
            return self._others
        return self._members if self._is_member(peer) else self._others

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        return await self.receive()

    def _compute_pause(self) -> float:
        """Refill non-members' time credit, and return the seconds until they may have a turn."""
        now = self._read_seconds()
        earned = (now - self._refilled_at) * OTHERS_SHARE
        self._credit_seconds = min(OTHERS_BURST_SECONDS, self._credit_seconds + earned)
        self._refilled_at = now
        pause = -self._credit_seconds / OTHERS_SHARE
        return pause if pause > PAUSE_SECONDS_MIN else 0.0
