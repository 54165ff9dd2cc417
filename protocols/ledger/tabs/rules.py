"""Rules of tabs: payment channels from which a buyer pays one seller for direct calls.

The buyer puts credits (the cover) into escrow, and signs running totals outside the ledger. The
seller claims those totals, and the rest returns to the buyer when the tab closes.

    fund_tab --> running --(term)--> lapsed --(close_tab, or grace)--> closed
                    ^------fund_tab-----'

A tab runs for a term of TERM_MS after its last funding. The seller then has a grace period of
GRACE_MS to claim. That period begins with the first batch after the term, so an outage of the
committee before then does not shorten it.
"""

from msgspec.structs import replace

from crdt.facts import COMMON
from crdt.facts.tabs import TabClaimed, TabClosed, TabFunded, TabLapsed
from crdt.moves import is_transit_account
from identity.errors import InvalidBytes
from protocols.calls.rates import MICRO, round_up
from protocols.calls.tabs import PURPOSE, TabTerms, read_cover
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.cells import rules as cells
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.tabs import ClaimTab, CloseTab, FundTab
from protocols.ledger.refused import OperationRefused
from protocols.ledger.tabs.store import HeldTab

TERM_MS = 86_400_000
GRACE_MS = 7 * 86_400_000
TAB_DEPOSIT = 256
TABS_MAX = 16_384
ACCOUNT_TABS_MAX = 1_024
ENDED_PER_BATCH_MAX = 256
"""The most tabs that lapse or close by time in one batch."""
COVER_MAX = 1 << 42
"""The largest cover, in credits. In millionths of a credit it still fits a signed total."""
_FIRST_TAB_NUMBER = 1 << 48
"""Tab numbers start here, so that they never collide with the series numbers of prepayments
(`Prepay`), which tabs replace."""


def execute(books: Books, ordered: OrderedOperation) -> None:
    """Execute an operation that funds, claims or closes a tab. Raises OperationRefused."""
    body = ordered.operation.body
    if isinstance(body, FundTab):
        _fund(books, ordered.signer, body)
        return
    assert isinstance(body, ClaimTab | CloseTab)
    tab = books.tabs.get(body.buyer, ordered.signer)
    if tab is None or (isinstance(body, CloseTab) and body.tab != tab.number):
        raise OperationRefused("unknown_tab")
    if isinstance(body, CloseTab) and not tab.closes_ms:
        raise OperationRefused("tab_running")
    claimed = tab if body.total is None else _claim(books, tab, body.total)
    if isinstance(body, CloseTab):
        _close(books, claimed)
    elif claimed is tab:  # the claim paid nothing
        raise OperationRefused("nothing_to_claim")


def compute_payout(tab: HeldTab, amount: int) -> int:
    """The credits that a claim of a total of `amount` millionths would pay now."""
    return max(0, min(round_up(amount), tab.cover) - tab.paid)


def next_due_ms(books: Books) -> int | None:
    tab = books.tabs.find_next_due()
    return None if tab is None else tab.due_ms


def end_due(books: Books) -> None:
    for _ in range(ENDED_PER_BATCH_MAX):
        tab = books.tabs.find_next_due()
        if tab is None or tab.due_ms > books.time_ms:
            return
        if tab.closes_ms:
            _close(books, tab)
        else:
            closes_ms = books.time_ms + GRACE_MS
            books.tabs.put(replace(tab, closes_ms=closes_ms))
            books.emit(TabLapsed(tab.buyer, tab.seller, tab.number, closes_ms))


def _fund(books: Books, buyer: bytes, body: FundTab) -> None:
    seller = body.seller
    tab = books.tabs.get(buyer, body.seller)
    deposit = 0 if tab else TAB_DEPOSIT
    books.require_free(buyer, body.amount + deposit)
    if read_cover(books, buyer, seller).credits + body.amount > COVER_MAX:
        raise OperationRefused("tab_full")
    tab = tab or _open(books, buyer, seller)
    tab = replace(tab, cover=tab.cover + body.amount, ends_ms=books.time_ms + TERM_MS, closes_ms=0)
    books.tabs.put(tab)
    moves = compute_moves(
        (buyer, "free", buyer, "escrow", body.amount), (buyer, "free", buyer, "locked", deposit)
    )
    books.emit(TabFunded(buyer, seller, tab.number, tab.cover, tab.ends_ms, moves=moves))


def _open(books: Books, buyer: bytes, seller: bytes) -> HeldTab:
    """Make a new tab. It takes over the number and the cover of an earlier prepayment to this
    seller, so that signed totals and unspent credits stay valid.
    """
    if seller in (buyer, COMMON) or is_transit_account(seller) or not books.stake.has(seller):
        raise OperationRefused("unknown_account")
    account_tabs = max(books.tabs.count_buying_and_selling(buyer, seller))
    if len(books.tabs) >= TABS_MAX or account_tabs >= ACCOUNT_TABS_MAX:
        raise OperationRefused("too_many_tabs")
    prepaid = read_cover(books, buyer, seller)
    if cell := books.cells.get(buyer, cells.make_prepaid_cell_name(seller, PURPOSE)):
        cells.end_cell(books, cell, buyer)
    number = prepaid.tab or _FIRST_TAB_NUMBER + books.position
    return HeldTab(
        buyer,
        seller,
        number,
        cover=prepaid.credits,
        paid=prepaid.credits,
        total=0,
        ends_ms=0,
        closes_ms=0,
    )


def _claim(books: Books, tab: HeldTab, statement: bytes) -> HeldTab:
    terms = TabTerms(books.committee.network, books.committee.id, tab.buyer, tab.seller, tab.number)
    try:
        amount = min(terms.read(statement).amount, tab.cover * MICRO)
    except InvalidBytes:
        raise OperationRefused("bad_total") from None
    if due := compute_payout(tab, amount):
        tab = replace(tab, paid=tab.paid + due, total=amount)
        books.tabs.put(tab)
        moves = compute_moves((tab.buyer, "escrow", tab.seller, "free", due))
        books.emit(TabClaimed(tab.buyer, tab.seller, tab.number, due, moves=moves))
    return tab


def _close(books: Books, tab: HeldTab) -> None:
    books.tabs.remove(tab)
    buyer = tab.buyer
    refund = tab.cover - tab.paid
    moves = compute_moves(
        (buyer, "escrow", buyer, "free", refund), (buyer, "locked", buyer, "free", TAB_DEPOSIT)
    )
    books.emit(TabClosed(buyer, tab.seller, tab.number, refund, moves=moves))
