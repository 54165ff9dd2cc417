"""Prepays credits into tabs through the committee, ahead of need and within the owner's limit.

A tab is this buyer's payment channel with one seller, and its cover is the credits prepaid into it.
"""

from dataclasses import dataclass, field

import trio

from econode.errors import MORE_CREDITS
from identity.errors import EconodeError
from node.calls.suppliers import Suppliers
from node.calls.totals import Totals
from node.grants.purse import ASKER
from node.place import NodeContext, Place
from node.problem import Problem
from node.services.once import ASKED
from node.services.orders import order, require_rules
from protocols.calls.buying import SPARE_MIN, Tab
from protocols.calls.rates import round_up
from protocols.calls.tabs import PURPOSE, SLOTS_MAX, UNSPENT_MAX
from protocols.ledger.cells.rules import PREPAID_DEPOSIT
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.tabs import FundTab
from protocols.ledger.tabs.rules import TAB_DEPOSIT

ORDER_SECONDS_MAX = 20.0
"""The longest time that a call waits for the committee to record its prepayment."""
SPARE_COVER_DIVISOR = 4
"""Cover beyond the present need takes at most 1/SPARE_COVER_DIVISOR of the account's free
credits."""
SET_ASIDE_DIVISOR = 5
"""Cover for packs leaves 1/SET_ASIDE_DIVISOR of the account's credits, and of `[calls]
prepaid_max`, to other uses."""
_RETRY_SECONDS = 2.0


def require_tabs(place: Place, purpose: str) -> None:
    """Raise Problem unless the committee's rules support tabs.

    Older rules record prepayments in cells (small agreed values), which a light node cannot see,
    since it holds no ledger. So a light node needs the later rules, which hold tabs in escrow.
    """
    if place.light:
        require_rules(place, SINCE.escrowed_tabs, f"{purpose} by a light node")
    require_rules(place, SINCE.prepaid_series, purpose)


@dataclass(slots=True)
class _Payment:
    credits: int
    since: float = field(default_factory=trio.current_time)
    problem: Problem | None = None


@dataclass(slots=True)
class PackDemand:
    """The direct packs (batches of function calls) that are admitted for one seller.

    `held` is the most that they may cost, in millionths of a credit. `slots` is the number of packs
    that the seller runs at once, and `all_slots` the number at all sellers together.
    """

    slots: int
    all_slots: int
    held: int = 0


class Prepayments:
    """Makes prepayments in the background, at most one at a time for each seller."""

    def __init__(self, node: NodeContext, suppliers: Suppliers) -> None:
        self._node = node
        self._suppliers = suppliers
        self._totals = node.services[Totals]
        self._payments: dict[bytes, _Payment] = {}
        self.demands: dict[bytes, PackDemand] = {}
        """By seller with packs under way. The feature `functions` keeps it up to date."""
        self._exempt_covers: dict[bytes, tuple[int, int]] = {}
        node.services.share(self)

    def exempt(self, seller: bytes, tab: int, cover: int) -> None:
        """Leave the first `cover` credits of a tab out of the owner's limit."""
        self._exempt_covers[seller] = tab, cover

    def read_limit(self) -> int:
        """The most unspent cover in all tabs together."""
        limit = self._node.config.calls.prepaid_max
        for seller, (tab, exempt) in self._exempt_covers.items():
            cover = self._totals.read_cover(self._node.key.public, seller)
            if cover.tab == tab:
                spent = cover.credits - self._count_unspent(seller)
                limit += max(0, min(exempt, cover.credits) - spent)
        return limit

    def cover(self, tab: Tab, price_max: int, nursery: trio.Nursery) -> Problem | None:
        """Prepay in the background, if that is due before a call that may cost `price_max`. Returns
        the reason if the call lacks cover and cannot get it."""
        seller = tab.terms.seller
        shortfall, wanted = tab.plan_prepayment(price_max)
        demand = self._find_demand(tab, price_max)
        is_short = demand is not None and demand.held > tab.unspent_micro
        if not wanted and not is_short:
            return None
        if (payment := self._payments.get(seller)) is not None and (
            payment.problem is None or trio.current_time() - payment.since < _RETRY_SECONDS
        ):
            return payment.problem if shortfall else None
        if self._is_stale(tab):
            return None
        try:
            credits = self._choose_amount(tab, shortfall, wanted)
        except Problem as problem:
            return problem if shortfall else None
        for_packs = self._plan_for_packs(tab, demand) if demand and is_short else 0
        credits = max(credits, for_packs)
        is_worth_fee = 2 * credits >= SPARE_MIN
        if shortfall or for_packs or is_worth_fee:
            self._payments[seller] = _Payment(credits)
            nursery.start_soon(self._pay_and_begin_session, seller)
        return None

    def _find_demand(self, tab: Tab, price_max: int) -> PackDemand | None:
        """The demand of a seller's packs, or that of its answers with a ceiling and one more call,
        whichever is higher. Each such answer counts as a slot."""
        seller = tab.terms.seller
        packs = self.demands.get(seller)
        needed = tab.reserved + price_max
        if not tab.has_answered or needed <= max(tab.unspent_micro, packs.held if packs else 0):
            return packs
        suppliers = self._suppliers.all.values()
        sellers = [
            exchange.seller
            for supplier in suppliers
            for exchange in supplier.exchanges.values()
            if exchange.ceiling
        ]
        if seller not in sellers:
            return packs
        return PackDemand(sellers.count(seller) + 1, len(sellers) + 1, needed)

    def compute_cover_limit(self, tab: Tab, demand: PackDemand) -> int:
        """The most unspent credits to which a tab may be filled for packs.

        The sellers share the account's credits and the owner's limit in proportion to their slots.
        """
        main = self._node.main
        seller = tab.terms.seller
        limit = self._node.config.calls.prepaid_max
        exempt = self.read_limit() - limit
        unspent = sum(self.list_unspent().values()) - exempt
        pending = sum(
            payment.credits
            for other, payment in self._payments.items()
            if other != seller and payment.problem is None
        )
        free = main.chain.state.stake.get(self._node.key.public, "free")
        free -= main.chain.state.parameters.operation_fee + self._find_deposit(tab)
        total = min(free + unspent, limit)
        set_aside = total // SET_ASIDE_DIVISOR
        seller_share = (total - set_aside) * demand.slots // demand.all_slots
        possible = tab.unspent + total - set_aside - unspent - pending
        ceiling = UNSPENT_MAX
        if main.committee.rules.escrowed_tabs:
            ceiling *= min(demand.slots, SLOTS_MAX)
        return min(seller_share, possible, ceiling)

    def _plan_for_packs(self, tab: Tab, demand: PackDemand) -> int:
        """The credits to add so that a tab covers its packs, and half as many again."""
        if not self._node.main.committee.rules.escrowed_tabs:  # unused cover would not return
            return 0
        target = min(round_up(demand.held * 3 // 2), self.compute_cover_limit(tab, demand))
        return max(0, target - tab.unspent)

    def _find_deposit(self, tab: Tab) -> int:
        """The credits that the tab's next funding locks as a deposit."""
        books = self._node.main.chain.state.books
        if books.rules.escrowed_tabs:
            if books.tabs.get(tab.terms.buyer, tab.terms.seller):
                return 0
            return TAB_DEPOSIT
        return 0 if tab.cover else PREPAID_DEPOSIT

    def list_unspent(self) -> dict[bytes, int]:
        """The unspent credits in each of this buyer's tabs, by seller."""
        me = self._node.key.public
        ledger_tabs = self._node.main.chain.state.books.tabs
        sellers = [terms.seller for terms, _ in self._totals.list_open() if terms.buyer == me]
        sellers += [tab.seller for tab in ledger_tabs.list_of(me) if tab.buyer == me]
        return {seller: self._count_unspent(seller) for seller in dict.fromkeys(sellers)}

    def may_fund(self, seller: bytes) -> bool:
        """Whether cover may be added to a seller's tab now. No prepayment may be under way, and
        this node's copy of the committee's log must not be missing an earlier prepayment.
        """
        is_paying = any(payment.problem is None for payment in self._payments.values())
        return not is_paying and not self._is_stale(self._suppliers.get(seller).tab)

    async def fund(self, seller: bytes, credits: int) -> bool:
        """Prepay credits into a seller's tab in advance, while no call needs them. Call this only
        if `may_fund` allows it. Returns whether the prepayment succeeded.
        """
        payment = self._payments[seller] = _Payment(credits)
        await self._submit_payment(seller)
        tab = self._suppliers.get(seller).tab
        if tab.cover and not tab.signed:  # `Totals` lists only tabs with a signed total
            cover = self._totals.read_cover(tab.terms.buyer, seller)
            self._totals.put(tab.terms, tab.begin(cover.claimed, cover.escrowed))
        self._suppliers.wake()
        return payment.problem is None

    def _is_stale(self, tab: Tab) -> bool:
        """Whether the log may hold a prepayment that this node has not seen yet."""
        is_behind = self._node.main.seat.catch_up.is_behind() or tab.unspent < 0
        return is_behind or self._totals.is_superseded(tab.terms)

    def _count_unspent(self, seller: bytes) -> int:
        """The tab's unspent credits. The seller's claims in the log also count as spent, in case
        this buyer has lost its signed total."""
        cover = self._totals.read_cover(self._node.key.public, seller)
        unclaimed = cover.credits - round_up(cover.claimed)
        return max(0, min(self._suppliers.get(seller).tab.unspent, unclaimed))

    def _choose_amount(self, tab: Tab, shortfall: int, wanted: int) -> int:
        """Choose how many credits to prepay: at least `shortfall`, which the call needs, and up to
        `wanted` as far as the balance and the owner's limit allow. Raises Problem if even
        `shortfall` is too much.
        """
        state = self._node.main.chain.state
        me = self._node.key.public
        deposit = self._find_deposit(tab)
        overhead = state.parameters.operation_fee + deposit
        if (free := state.stake.get(me, "free")) < shortfall + overhead:
            overhead_text = f"fee and a deposit of {deposit}" if deposit else "fee"
            raise Problem(
                "insufficient-credits",
                f"this call needs {shortfall + overhead} credits with the {overhead_text},"
                f" and {free} are free",
                remedy=f"{MORE_CREDITS}; for a model, ask for fewer tokens (max_tokens)",
                status=409,
            )
        unspent = sum(self.list_unspent().values())
        unspent += sum(
            payment.credits for payment in self._payments.values() if payment.problem is None
        )
        if (below_limit := self.read_limit() - unspent) < shortfall:
            raise Problem(
                "prepaid-limit",
                f"tabs hold {unspent} unspent credits, and {shortfall} more exceed prepaid_max",
                remedy="see `econode tabs`, or raise [calls] prepaid_max in config.toml",
                status=403,
            )
        return max(shortfall, min(wanted, below_limit, (free - overhead) // SPARE_COVER_DIVISOR))

    async def _pay_and_begin_session(self, seller: bytes) -> None:
        await self._submit_payment(seller)
        self._suppliers.begin(self._suppliers.get(seller))
        self._suppliers.wake()

    async def _submit_payment(self, seller: bytes) -> None:
        ASKER.set(None)  # API tokens are charged for their calls, not for prepayments
        ASKED.set(None)
        payment = self._payments[seller]
        main = self._node.main
        credits = payment.credits
        has_escrow = main.committee.rules.escrowed_tabs
        try:
            await order(
                main, FundTab(seller, credits) if has_escrow else Prepay(seller, PURPOSE, credits)
            )
        except EconodeError as error:
            not_ordered = Problem("not-ordered", str(error), status=503)
            payment.problem = error if isinstance(error, Problem) else not_ordered
            payment.since = trio.current_time()
        finally:
            if payment.problem is None:
                del self._payments[seller]
