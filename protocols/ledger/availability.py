"""Keeps the index of sellers up to date with their offers, bonds and free capacity.

A change only marks the seller in `Books.changed`; `get_sellers` then reindexes the marked ones. A
capability is a type of task, and an `agent` is a seller.
"""

from crdt.facts.tasks import SLOTS_MAX
from protocols.ledger.books import Books
from protocols.ledger.seller_model import SellerAccount
from protocols.ledger.sellers import IndexedSeller, SellerIndex, Status, make_seller
from protocols.ledger.task_stages import CLAIM_PARTS


def count_awards_max(books: Books, key: bytes) -> int:
    """How many awarded but ungraded tasks the seller may hold. From version 5 on, the limit is
    multiplied by the number of times that its bond covers `bond_min`, so a seller gains nothing
    by splitting its bond among several keys."""
    parameters = books.parameters
    awards_per_bond = books.parameters.awards_active_max
    if not books.rules.waiting_for_room or not parameters.bond_min:
        return awards_per_bond
    return min(
        awards_per_bond * max(1, books.get_standing_bond(key) // parameters.bond_min), SLOTS_MAX
    )


def set_offer(books: Books, key: bytes, agent: SellerAccount) -> None:
    """Put a seller's offer into the index, in place of its former one."""
    former = books.agents.get(key)
    for capability in former.capabilities if former else ():
        del books.offering[capability.id][key]
        if not books.offering[capability.id]:
            del books.offering[capability.id]
    books.agents[key] = agent
    for capability in agent.capabilities:
        books.offering.setdefault(capability.id, {})[key] = capability.verification
        books.unsorted.add(capability.id)
    books.unindex_seller(key)
    books.mark_seller_changed(key)


def get_sellers(books: Books) -> SellerIndex:
    """The index of eligible sellers, brought up to date."""
    while books.changed:
        _reindex_seller(books, books.changed.pop())
    return books.sellers


def find_available_offer(books: Books, key: bytes, capability: bytes) -> IndexedSeller | None:
    """The seller's present offer of the capability, if it has unreserved capacity for it."""
    get_sellers(books)
    for seller, status in books.index_entries.get(key, ()):
        if status == "free" and seller.offered.id == capability:
            return seller
    return None


def _reindex_seller(books: Books, key: bytes) -> None:
    agent = books.agents.get(key)
    bond = books.get_standing_bond(key)
    if agent is None or agent.banned or bond < books.parameters.bond_min:
        books.unindex_seller(key)
        if agent is not None:
            _update_roll(books, key)
        return
    entries = books.index_entries.get(key, [])
    indexed_bond = next((seller.bond for seller, _ in entries), None)
    if indexed_bond != bond:
        books.unindex_seller(key)
        quotes = {quote.capability: quote for quote in agent.quotes}
        entries = books.index_entries[key] = []
        for offered in agent.capabilities:
            stated = (quotes.get(offered.id), agent.resources, agent.list_buyers(offered.id))
            entries.append(
                (make_seller(key, bond, offered, *stated), _rate(books, key, offered.id))
            )
            books.sellers.add(*entries[-1])
        _update_roll(books, key)
        return
    for index, (seller, former) in enumerate(entries):
        if (status := _rate(books, key, seller.offered.id)) != former:
            books.sellers.remove(seller, former)
            books.sellers.add(seller, status)
            entries[index] = (seller, status)


def _update_roll(books: Books, key: bytes) -> None:
    if books.rules.drawn_bidders:
        books.roll.note(key, tuple(seller for seller, _ in books.index_entries.get(key, ())))


def _rate(books: Books, key: bytes, capability: bytes) -> Status:
    agent, most = books.agents[key], count_awards_max(books, key)
    if agent.paused:
        return "paused"
    slots = agent.slots.get(capability, books.parameters.awards_active_max)
    slots -= books.count_runs(key, capability)
    if slots <= 0 or agent.active >= most:
        return "full"
    claims = books.claims.get(key)
    if claims and (
        claims.get(capability, 0) >= slots * CLAIM_PARTS
        or sum(claims.values()) >= (most - agent.active) * CLAIM_PARTS
    ):
        return "claimed"
    return "free"
