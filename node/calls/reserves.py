"""Keeps the tabs at recent sellers funded, so that calls go on while the committee is unreachable.

A tab is this buyer's payment channel with one seller, and its cover is the credits prepaid into it.

Only the committee can add cover, and a tab lapses unless it is funded again. A call within the
cover needs no committee.
"""

from typing import Annotated

import msgspec
import trio

from identity.schema import U63
from node.calls.buyer import Buyer
from node.calls.debts import Debts
from node.calls.prepayments import Prepayments
from node.calls.totals import Totals
from node.machine.beat import await_beat
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem
from node.schemas.status import Prepaid
from node.services.trading import describe_trading
from protocols.bounded import put_newest
from protocols.calls.reserves import BuyerFunds, TabBalance, plan_reserves
from protocols.ledger.tabs.rules import ACCOUNT_TABS_MAX

FILE = "recent-sellers.json"
FILE_BYTES_MAX = 64 * 1024
SELLERS_MAX = 256
"""The most sellers whose last use is remembered."""
RECENT_MS = 7 * 86_400_000
"""A seller's tab is kept funded for this long after the last call."""
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 2.0, 3_600.0
"""The pause after a failed funding, which may have cost a fee. It doubles each time."""
_POLL_SECONDS = 1.0
_PRECISION_MS = 3_600_000
"""A seller's last use is updated at most once in this time, so that the file is seldom written."""

_KeyHex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]


class _File(msgspec.Struct, frozen=True):
    used_ms: Annotated[dict[_KeyHex, U63], msgspec.Meta(max_length=SELLERS_MAX)]


class Reserves:
    """Notes the sellers that this account calls, and funds and renews their tabs ahead of need."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._path = node.home.path / FILE
        self._buyer = node.services[Buyer]
        self._totals = node.services[Totals]
        self._prepayments = node.services[Prepayments]
        self._last_used_ms: dict[bytes, int] = {}
        """By seller: the committee's time of the last call to it. The least recently used seller
        comes first.
        """
        self._call_counts: dict[bytes, tuple[int, int]] = {}
        """By seller: the tab's number, and its count of calls at the last poll."""
        self._backoffs: dict[bytes, tuple[float, float]] = {}
        """By seller whose funding failed: the end of its pause, and the pause's length."""
        self._is_saved = True
        self._file_error = ""
        self._check_due = trio.Event()

    async def load(self) -> None:
        for terms, statement in self._totals.list_open():
            if terms.buyer == self._node.key.public:
                self._call_counts[terms.seller] = terms.tab, terms.read(statement).calls
        try:
            stored = read_json(self._path, _File, FILE_BYTES_MAX, "the next call writes it again")
        except Problem as problem:
            self._file_error = f"{problem.detail}; {problem.remedy}"
        else:
            used_ms = stored.used_ms if stored else {}
            self._last_used_ms = {bytes.fromhex(seller): ms for seller, ms in used_ms.items()}

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_funded)  # a funding may block for long
            while True:
                await await_beat(_POLL_SECONDS)
                self._note_calls()
                if self._last_used_ms:
                    self._check_due.set()

    async def leave(self) -> None:
        self._note_calls()

    def list_warnings(self) -> list[str]:
        return [self._file_error] if self._file_error else []

    def describe(self) -> Prepaid:
        """Summarise the unspent cover in the tabs under which sellers would still take calls."""
        me = self._node.key.public
        usable = [
            (unspent, self._totals.find_usable_until_ms(me, seller))
            for seller, unspent in self._prepayments.list_unspent().items()
            if unspent and not self._totals.is_expired(me, seller)
        ]
        return Prepaid(
            credits=sum(unspent for unspent, _ in usable),
            sellers=len(usable),
            until_ms=min((ms for _, ms in usable if ms is not None), default=None),
            committee_unreachable=self._node.services[Debts].is_committee_unreachable,
        )

    def _note_calls(self) -> None:
        """Record the sellers that have billed a call since the last poll, and forget old ones."""
        suppliers = self._buyer.suppliers.all
        used_ms = self._last_used_ms
        if not suppliers and not used_ms:
            return
        now_ms = self._node.main.estimate_agreed_ms()
        for seller, supplier in suppliers.items():
            counted = supplier.tab.terms.tab, supplier.tab.calls
            if supplier.tab.calls and counted != self._call_counts.get(seller):
                put_newest(self._call_counts, seller, counted, ACCOUNT_TABS_MAX)
                if abs(now_ms - used_ms.get(seller, 0)) >= _PRECISION_MS:
                    put_newest(used_ms, seller, now_ms, SELLERS_MAX)
                    self._is_saved = False
        for seller in [key for key, ms in used_ms.items() if abs(now_ms - ms) >= RECENT_MS]:
            del used_ms[seller]
            self._is_saved = False
        if not self._is_saved:
            self._save()

    def _save(self) -> None:
        try:
            write_json(self._path, _File({key.hex(): ms for key, ms in self._last_used_ms.items()}))
        except Problem as problem:
            self._file_error = f"{problem.detail}; {problem.remedy}"
        else:
            self._is_saved = True
            self._file_error = ""

    async def _keep_funded(self) -> None:
        """Fund the tabs that need it, one at a time. The plan is made anew after each, because
        calls spend cover while the committee records a funding.
        """
        while True:
            await self._check_due.wait()
            self._check_due = trio.Event()
            while (due := self._find_due()) is not None:
                seller, credits = due
                if await self._prepayments.fund(seller, credits):
                    self._backoffs.pop(seller, None)
                    continue
                _, last_pause_s = self._backoffs.get(seller, (0.0, 0.0))
                pause_s = min(max(PAUSE_SECONDS_MIN, 2 * last_pause_s), PAUSE_SECONDS_MAX)
                pause = trio.current_time() + pause_s, pause_s
                put_newest(self._backoffs, seller, pause, SELLERS_MAX)

    def _find_due(self) -> tuple[bytes, int] | None:
        """Choose the next seller whose tab needs funding, and the credits to add; None if there is
        none. Before version 6 of the rules, unspent cover is never refunded, so no tab is funded in
        advance.
        """
        node = self._node
        main = self._node.main
        if not (node.config.calls.fund_ahead and main.committee.rules.escrowed_tabs):
            return None
        state = main.chain.state
        me = node.key.public
        now_ms = main.estimate_agreed_ms()
        tabs = {
            seller: TabBalance(unspent, (self._totals.read_cover(me, seller).ends_ms or 0) - now_ms)
            for seller, unspent in self._prepayments.list_unspent().items()
        }
        recent = [
            seller for seller in reversed(self._last_used_ms) if self._buyer.scout.allows(seller)
        ]
        free = state.stake.get(me, "free")
        fee = state.parameters.operation_fee
        plan = plan_reserves(recent, tabs, BuyerFunds(free, self._prepayments.read_limit(), fee))
        for seller, credits in plan.items():
            paused_until, _ = self._backoffs.get(seller, (0.0, 0.0))
            is_paused = trio.current_time() < paused_until
            if not is_paused and self._prepayments.may_fund(seller):
                return (seller, credits) if describe_trading(main).works else None
        return None
