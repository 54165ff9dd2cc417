"""Keeps what this node owes and is owed for work on account, and settles its own debts.

`protocols.calls.accounts` has the rules. Amounts are in millionths of a credit.
"""

from math import inf

import trio
from msgspec.structs import replace

from econode.text.quantities import format_count
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from node.agents.work.limits import count_workers
from node.calls.record_file import RecordFile
from node.calls.totals import TABS_MAX
from node.feature import HistoryCut
from node.machine.beat import await_beat
from node.place import NodeContext
from node.services.inviter_book import InviterBook
from node.services.orders import order
from node.services.trading import describe_trading
from protocols.calls import accounts
from protocols.calls.accounts import CallAccount
from protocols.calls.rates import MICRO, round_up
from protocols.ledger.operations.cells import Prepay

FILE = "call-debts"
NIGHT_SECONDS = 12 * 3_600
SETTLE_SECONDS = 30.0
"""The least time between two payments to one seller, since each costs a fee."""
_UNREACHABLE = ("members-away", "members-paused", "committee-stalled", "awaits-partners")
_RETURN_SECONDS = 30.0
"""A seller begins work on account for this long after the committee's return, which buyers may
notice later."""
_STEADY_SECONDS = 3.0
"""The committee must work for this long before a payment, so that the log shows earlier ones."""
_CACHE_SECONDS = 0.25
_USUAL_SECOND_PRICE = 0.1


class Debts:
    """The accounts with all buyers and sellers."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self._file = RecordFile(
            node.home.path / FILE, CallAccount, lambda account: account.buyer + account.seller
        )
        self._cores = count_workers(node.config)
        self._inviters = node.services.list_of(InviterBook)
        self._is_unreachable = False
        self._polled_at = self._unreachable_at = -inf
        self._works_since = inf
        self._paid_at: dict[bytes, float] = {}
        self._refusals: dict[bytes, str] = {}

    async def load(self) -> None:
        self._file.load()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(1.0)
                if (unsettled := self.list_unsettled()) and self._is_committee_steady():
                    for account in unsettled:
                        self._age_or_settle(account, nursery)
                await self._file.sync()

    async def rewind(self, cut: HistoryCut) -> None:
        """Count lost payments as owed again."""
        if cut.is_main and cut.is_exact:
            for account in list(self._file.records.values()):
                self._file.put(accounts.drop_lost_payments(account, cut.place.chain.state.books))
            await self._file.sync()

    def list_warnings(self) -> list[str]:
        warnings = self._file.list_warnings()
        for account in self.list_unsettled():
            owed = f"{format_count(round_up(account.owed), 'credit')} for work on account"
            if account.is_overdue:
                buyer = compute_peer_id(account.buyer)
                warnings.append(f"{buyer} has not paid {owed}, and gets no more until it has")
            elif refusal := self._refusals.get(account.seller):
                seller = compute_peer_id(account.seller)
                warnings.append(f"this node cannot pay {seller} {owed}: {refusal}")
        return warnings

    @property
    def is_usable(self) -> bool:
        """Whether this node can keep accounts. A light node does not see their payments."""
        has_room = len(self._file.records) < TABS_MAX
        return has_room and not (self._node.main.light or self._file.storage_error)

    @property
    def is_committee_unreachable(self) -> bool:
        now = trio.current_time()
        if now >= self._polled_at + _CACHE_SECONDS:
            self._polled_at = now
            self._is_unreachable = describe_trading(self._node.main).code in _UNREACHABLE
            if self._is_unreachable:
                self._unreachable_at = now
                self._works_since = inf
        return self._is_unreachable

    def get(self, buyer: bytes, seller: bytes) -> CallAccount:
        stored = self._file.records.get(buyer + seller)
        books = self._node.main.chain.state.books
        account = accounts.apply_payments(stored or CallAccount(buyer, seller), books)
        if stored is not None and account is not stored:
            self._file.put(account)
        return account

    def put(self, buyer: bytes, seller: bytes, amount: int, statement: bytes) -> None:
        """Store a signed total, if it is higher than the known one."""
        account = self.get(buyer, seller)
        if amount > account.amount:
            if not account.owed:
                known = sum(book.count_accounts() for book in self._inviters)
                account = replace(account, accounts_known=known)
            self._file.put(replace(account, amount=amount, statement=statement))

    def list_unsettled(self) -> list[CallAccount]:
        stored = [account for account in self._file.records.values() if account.owed]
        refreshed = (self.get(account.buyer, account.seller) for account in stored)
        return [account for account in refreshed if account.owed]

    def _is_committee_steady(self) -> bool:
        main = self._node.main
        is_current = main.seat.catch_up.has_heard() and not main.seat.catch_up.is_behind()
        if not describe_trading(main).works:
            self._works_since = inf
            return False
        self._works_since = min(self._works_since, trio.current_time())
        return is_current and trio.current_time() >= self._works_since + _STEADY_SECONDS

    def _age_or_settle(self, account: CallAccount, nursery: trio.Nursery) -> None:
        if account.seller == self._me:
            if (aged := accounts.add_waiting_time(account, 1)) is not account:
                self._file.put(aged)
        elif trio.current_time() >= self._paid_at.get(account.seller, -inf) + SETTLE_SECONDS:
            self._paid_at[account.seller] = inf
            nursery.start_soon(self._settle, account)

    # --- as a buyer -------------------------------------------------------------------------------

    def count_affordable(self, seller: bytes) -> int:
        """How much more this node could owe, and still settle all its debts."""
        owed = sum(account.owed for account in self.list_unsettled() if account.buyer == self._me)
        return max(0, self._count_payable(self._me, seller) * MICRO - owed)

    def _count_payable(self, buyer: bytes, seller: bytes) -> int:
        return accounts.count_payable(self._node.main.chain.state.books, buyer, seller)

    async def _settle(self, account: CallAccount) -> None:
        seller = account.seller
        credits = min(round_up(account.owed), self._count_payable(self._me, seller))
        try:
            if credits:
                await order(self._node.main, Prepay(seller, accounts.PURPOSE, credits))
                self._refusals.pop(seller, None)
            else:
                self._refusals[seller] = "it has too few free credits, and pays once it gets more"
        except EconodeError as error:
            self._refusals[seller] = str(error)
        finally:
            self._paid_at[seller] = trio.current_time()

    # --- as a seller ------------------------------------------------------------------------------

    @property
    def limit(self) -> int:
        """The most that all buyers together may owe this node."""
        config = self._node.config
        if config.calls.on_account_max >= 0:
            return config.calls.on_account_max * MICRO
        second_price = config.agent.price_per_run_second or _USUAL_SECOND_PRICE
        return round(self._cores * NIGHT_SECONDS * second_price * MICRO)

    def note_billed(self, buyer: bytes, price: int) -> None:
        account = self.get(buyer, self._me)
        before = max(account.billed, min(account.amount, account.paid))  # the file may be older
        self._file.put(replace(account, billed=before + price))

    def count_credit(self, buyer: bytes, unbilled_to_others: int) -> int:
        """How much more a buyer may owe, by its free credits and by the owner's limit."""
        if not self.is_usable or self._node.main.chain.state.is_banned(buyer):
            return 0
        owed_by_all = sum(
            account.at_risk for account in self.list_unsettled() if account.seller == self._me
        )
        by_balance = self._count_payable(buyer, self._me) * MICRO - self.get(buyer, self._me).owed
        return max(0, min(by_balance, self.limit - owed_by_all - unbilled_to_others))

    def has_defaulted(self, buyer: bytes) -> bool:
        """Whether the buyer has an overdue debt here, or is a new key of such a debtor."""
        return any(
            account.buyer == buyer or self._is_new_key_of(buyer, account)
            for account in self.list_unsettled()
            if account.is_overdue
        )

    def _is_new_key_of(self, buyer: bytes, debt: CallAccount) -> bool:
        books = self._inviters
        return any(book.is_new_key(buyer, debt.buyer, debt.accounts_known) for book in books)

    def may_begin(self, buyer: bytes) -> bool:
        """Whether a new call of this buyer may begin without cover."""
        was_unreachable = (
            self.is_committee_unreachable
            or trio.current_time() < self._unreachable_at + _RETURN_SECONDS
        )
        return was_unreachable and not self.has_defaulted(buyer)
