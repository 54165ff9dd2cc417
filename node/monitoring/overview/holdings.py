"""Says where a node's credits are that are not free, and when they return."""

from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache

from econode.text.quantities import format_count
from identity.keys import compute_peer_id
from node.calls.totals import TABS_MAX, Totals
from node.grants.purse import ASKER
from node.membership.invitations.book import InvitationBook, derive_key
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.status import Holding
from protocols.calls.tabs import TabTerms
from protocols.ledger.tabs.rules import TAB_DEPOSIT, compute_payout
from protocols.ledger.tabs.store import HeldTab


def list_holdings(place: Place) -> list[Holding]:
    """The holdings in one committee. Without invitations, which only the owner may see, they add
    up to the account's bond, deposits and escrow."""
    node = place.node
    me = node.key.public
    state = place.chain.state
    is_main = place is node.main
    tabs = [tab for tab in state.books.tabs.list_of(me) if tab.buyer == me] if is_main else []
    escrow = state.stake.get(me, "escrow") - sum(tab.cover - tab.paid for tab in tabs)
    deposits = state.stake.get(me, "locked") - TAB_DEPOSIT * len(tabs)
    tasks = [task for task in state.books.tasks.values() if task.requester == me]
    reserved = min(escrow, sum(task.escrow + task.key_fees for task in tasks))
    holdings = [
        *(holding for tab in tabs for holding in _split_tab(node, tab)),
        Holding(
            "tasks",
            reserved,
            f"reserved for {format_count(len(tasks), 'open task')}",
            "the unspent part returns as each task ends",
        ),
        Holding(
            "escrow",
            escrow - reserved,
            "in escrow for auctions, variables or bonuses",
            "the unspent part returns as each ends",
        ),
        Holding(
            "deposits",
            deposits,
            "as deposits for bids, work, cells, polls or allowances",
            "each returns when its purpose ends",
        ),
        *_split_bond(place),
        *(_list_invitations(node) if is_main and ASKER.get() is None else ()),
    ]
    return [holding for holding in holdings if holding.credits > 0]


def count_unclaimed(node: NodeContext, tab: HeldTab) -> int:
    """The credits that a tab's buyer has signed for, and that its seller has yet to claim."""
    totals = node.services[Totals]
    terms = totals.make_terms(tab.buyer, tab.seller, tab.number)
    statement = totals.get(terms)
    return compute_payout(tab, _read_amount(terms, statement)) if statement else 0


@lru_cache(maxsize=TABS_MAX)
def _read_amount(terms: TabTerms, statement: bytes) -> int:
    """Cached, since it verifies a signature, and clients poll the status."""
    return terms.read(statement).amount


def _split_tab(node: NodeContext, tab: HeldTab) -> Iterator[Holding]:
    seller = compute_peer_id(tab.seller)
    unclaimed = count_unclaimed(node, tab)
    if tab.closes_ms:
        returns = "returns when that seller is online, and at the latest at"
    else:
        returns = "if you buy no more there, and that seller is online, it returns after"
    unspent = tab.cover - tab.paid - unclaimed
    yield Holding("prepaid", unspent, f"prepaid at {seller}", returns, tab.due_ms, seller)
    yield Holding("deposits", TAB_DEPOSIT, f"as a deposit at {seller}", returns, tab.due_ms, seller)
    fate = "does not return: the seller has yet to collect it"
    yield Holding("unclaimed", unclaimed, f"spent at {seller}", fate, None, seller)


def _split_bond(place: Place) -> Iterator[Holding]:
    state = place.chain.state
    me = place.node.key.public
    staying = state.stake.get(me, "bonded")
    for unbonding in state.unbondings(me):
        leaving = min(staying, unbonding.amount)  # a fine may have taken some of it
        staying -= leaving
        yield Holding("bond", leaving, "leaving your bond", "returns at", unbonding.due_ms)
    yield Holding("bond", staying, "as your bond", "stays until `econode stake unbond`")


def _list_invitations(node: NodeContext) -> Iterator[Holding]:
    with suppress(Problem):  # a damaged file has its own alarm
        for invitation in node.services[InvitationBook].list():
            if invitation.state in ("open", "expired"):
                yield Holding(
                    "invitation",
                    invitation.left,
                    "in an open invitation",
                    "if nobody joins with it, returns less a fee at",
                    invitation.expires_ms,
                    compute_peer_id(derive_key(node.key, invitation.id).public),
                )
