"""Counts this node's earnings by partner from the ledger, and pays the daily returns.

A return is a share of this node's surplus with a buyer, paid back so that the buyer does not run
out of credits.
"""

from typing import Annotated

import msgspec
import trio
from msgspec.structs import replace

from crdt.facts import load_own_fact
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from identity.schema import U63, U63_MAX, Key
from node.exec.queue.selling import HostedSales
from node.home.credits import choose_return_ppm
from node.ledger.returns.schemas import DailyShare, Returns, Surplus
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem
from node.services.orders import order, require_rules
from node.services.trading import describe_trading
from protocols.calls.rates import MICRO
from protocols.ledger import returns
from protocols.ledger.named_rules import SINCE

FILE = "returns.json"
FILE_BYTES_MAX = 1 << 20
_POLL_SECONDS = 60.0
_FACTS_AT_ONCE = 200
_EFFECT_OF_DELETING = "earnings are counted again from the ledger, and the default share applies"
_Sums = Annotated[tuple[tuple[Key, int], ...], msgspec.Meta(max_length=returns.PARTNERS_MAX)]


class _File(msgspec.Struct, frozen=True):
    """The content of returns.json. `earned` covers the log of `network` up to `position`, whose
    entry has the hash `head`. `day` is the last day, counted from 1970, whose returns were made."""

    daily_ppm: DailyShare | None = None
    day: U63 | None = None
    network: bytes = b""
    position: U63 = 0
    head: bytes = b""
    earned: _Sums = ()
    received: _Sums = ()
    """The returns from each partner that `earned` takes into account."""


class ReturnFlow:
    """Returns a share of this node's surplus to its buyers once a day. Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self._path = node.home.path / FILE
        self._lock = trio.Lock()
        self._share_changed = trio.Event()
        self._last_error = ""

    async def run(self) -> None:
        while True:
            with trio.move_on_after(_POLL_SECONDS):
                await self._share_changed.wait()
            self._share_changed = trio.Event()
            try:
                await self._pay_due()
                self._last_error = ""
            except Problem as problem:
                self._last_error = f"{problem.detail}; {problem.remedy}"
            except EconodeError as error:
                self._last_error = str(error)

    def list_warnings(self) -> list[str]:
        if self._last_error:
            return [f"no credits were returned to buyers: {self._last_error}"]
        return []

    async def describe(self) -> Returns:
        async with self._lock:
            record = await self._count(self._read())
        books = self._node.main.chain.state.books
        surpluses = returns.compute_surpluses(books, self._me, self._list_returnable(record))
        rows = (
            Surplus(compute_peer_id(key), credits, returns.count_returned(books, self._me, key))
            for key, credits in sorted(surpluses.items(), key=lambda pair: -pair[1])
        )
        return Returns(
            self._get_share(record), tuple(row for row in rows if row.surplus or row.returned)
        )

    async def set_share(self, daily_ppm: int) -> None:
        """Store the owner's choice. Today's returns follow at once, unless they were made."""
        require_rules(self._node.main, SINCE.cells, "credits can be returned")
        async with self._lock:
            record = self._read()
            yesterday = self._estimate_today() - 1
            await self._write(
                replace(record, daily_ppm=daily_ppm, day=max(record.day or 0, yesterday))
            )
        self._share_changed.set()

    async def _pay_due(self) -> None:
        place = self._node.main
        async with self._lock:
            stored = self._read()
            share = self._get_share(stored)
            if not share or place.seat.catch_up.is_behind():
                return
            record = await self._count(stored)
            if not describe_trading(place).works:
                if record != stored:  # a successor takes over only what is stored
                    await self._write(record)
                return
            today = self._estimate_today()
            days = 0 if record.day is None else today - record.day
            books = place.chain.state.books
            due = returns.plan_returns(books, self._me, self._list_returnable(record), share, days)
            # The day is stored first: a crash then delays returns, and never doubles them.
            if (record := replace(record, day=today)) != stored:
                await self._write(record)
        for payment in due:
            await order(place, payment)

    def _list_returnable(self, record: _File) -> dict[bytes, int]:
        """The earnings without the price of urgent turns. Otherwise bids would cost nothing."""
        surcharges = self._node.services[HostedSales].count_surcharges()
        return {key: credits - surcharges[key] // MICRO for key, credits in record.earned}

    async def _count(self, record: _File) -> _File:
        """The record with the earnings up to the end of the log."""
        place = self._node.main
        ledger = self._node.ledger
        end = place.chain.get_position()
        head = place.chain.get_head()
        await place.flush()
        record = await self._drop_abandoned_earnings(record, end)
        earned = dict(record.earned)
        last_position = record.position
        last_item = U63_MAX  # all facts at that position are counted already
        while last_position <= end:
            after = (last_position, last_item)
            rows = await ledger.read_facts(
                place.id, count_max=_FACTS_AT_ONCE, after=after, account=self._me
            )
            if not rows:
                break
            for row in rows:
                if row.position <= end:
                    returns.add_work_payments(earned, load_own_fact(row.data), self._me)
            last_position = rows[-1].position
            last_item = rows[-1].item
        is_pruned = any(last > record.position for _, last in await ledger.read_gaps(place.id))
        lacks_predecessor = (
            not (record.position or record.earned) and self._node.genesis.get_predecessor()
        )
        books = place.chain.state.books
        if is_pruned or lacks_predecessor:
            returns.restore_pruned(books, self._me, earned)
        received = returns.discount_received(books, self._me, earned, dict(record.received))
        record = replace(record, earned=tuple(earned.items()), received=tuple(received.items()))
        return replace(record, position=end, head=head)

    async def _drop_abandoned_earnings(self, record: _File, end: int) -> _File:
        """Drop earnings that were counted in a history which the ledger has given up. Those of a
        network's predecessor stay."""
        node = self._node
        if record.network != node.network:
            return replace(record, network=node.network, position=0)
        head = await node.ledger.get_entry_hash(node.main_id, record.position)
        if record.position > end or head not in (None, record.head):
            return replace(record, position=0, earned=(), received=())
        return record

    def _get_share(self, record: _File) -> int:
        if record.daily_ppm is None:
            return choose_return_ppm(self._node.genesis)
        return record.daily_ppm

    def _estimate_today(self) -> int:
        return self._node.main.estimate_agreed_ms() // returns.DAY_MS

    def _read(self) -> _File:
        return read_json(self._path, _File, FILE_BYTES_MAX, _EFFECT_OF_DELETING) or _File()

    async def _write(self, record: _File) -> None:
        await trio.to_thread.run_sync(write_json, self._path, record)
