"""Lets the buyer's ratings decide which sellers may get a direct call of a capability.

Among those, `protocols/calls/routing.py` chooses by load and latency. Prices are in millionths of
a credit.
"""

import secrets
from dataclasses import replace
from typing import NamedTuple

from node.agents.ranking import words
from node.agents.ranking.book import CALL_PREFIX, RatingBook, get_grant_id, make_demand
from node.agents.ranking.store import RatedPurchase
from node.agents.work.hirers import HIRER
from node.machine.clock import read_clock_ms
from protocols.agents.ranking.choice import SellerChoice
from protocols.calls.routing import CallExperience

Priced = list[tuple[CallExperience, int]]


def make_call_id() -> str:
    """A new call's id. It begins with the time, so that the file of purchases grows at its end."""
    return f"{CALL_PREFIX}{read_clock_ms():x}{secrets.token_hex(6)}"


class CallWishes(NamedTuple):
    """A call's id, and the options of its request. `tried` are the sellers whose answers to this
    input the buyer has refused."""

    id: str
    will_judge: bool = False
    wrong_cost: float | None = None
    tried: tuple[bytes, ...] = ()


class CallRanking:
    """The ranking of one call's sellers, from its first choice to its result."""

    def __init__(self, book: RatingBook, capability: str, wishes: CallWishes) -> None:
        self._book = book
        self._capability = capability
        self._wishes = wishes
        self._demand = make_demand(1, wishes.will_judge, wishes.wrong_cost)
        self._choice: SellerChoice | None = None
        self._passed_over: SellerChoice | None = None
        """The first choice, if its seller was not ready for the call."""
        self._rivals: list[bytes] = list(wishes.tried)
        self._needs_good_seller = bool(wishes.tried)
        self.rejecter = b""
        self.why = self.warning = ""

    def is_ruled_out(self, seller: bytes) -> bool:
        """Whether the seller is no use as the substitute for an earlier one."""
        if not self._needs_good_seller:
            return False
        ranking = self._book.rank(self._capability)
        return seller in self._wishes.tried or ranking.is_bad(seller, self._rivals, self._demand)

    def shortlist(self, priced: Priced, now_ms: int, *, expects_quote: bool) -> Priced:
        """The sellers among which to choose now; none if a better one may yet send its quote."""
        self._passed_over = None
        self._rivals = [record.seller for record, _ in priced]
        choice = self._choose(priced)
        unpaused = [pair for pair in priced if pair[0].paused_until_ms <= now_ms]
        if 0 < len(unpaused) < len(priced):
            # A short pause of the good sellers must not hand the call to a liar.
            meanwhile = self._choose(unpaused)
            if choice.favourite.is_bad or not meanwhile.favourite.is_bad:
                choice = meanwhile
        self._choice = choice
        if expects_quote and choice.favourite.is_bad and choice.reason != "trial":
            return []
        return _select_invited(priced, choice)

    def shortlist_substitutes(self, ready: Priced) -> Priced:
        """Those of the `ready` sellers that may get the call while the chosen one is not ready."""
        assert self._choice is not None
        ranking = self._book.rank(self._capability)
        if not self._choice.favourite.is_bad:
            ready = [
                x for x in ready if not ranking.is_bad(x[0].seller, self._rivals, self._demand)
            ]
        if not ready:
            return []
        self._passed_over, self._choice = self._choice, replace(self._choose(ready), reason="free")
        return _select_invited(ready, self._choice)

    def note_awarded(self, seller: bytes) -> None:
        choice = self._choice
        assert choice is not None
        winner = next(each for each in choice.invited if each.seller == seller)
        if choice.is_judging:
            ranking = self._book.rank_for_order(self._capability)
            if unready := self._passed_over:  # else each call would wait for it anew
                ranking.note_chosen(unready.favourite, unready, self._demand)
            ranking.note_chosen(winner, choice, self._demand)
        if winner.price > choice.favourite.price:
            choice = replace(choice, reason="free")
        self.why = words.explain_choice(replace(choice, favourite=winner))
        self.warning = "" if self._passed_over else words.warn_of_choice(choice, self._capability)
        everybody = (*choice.invited, *choice.passed_over)
        self._needs_good_seller |= not all(each.is_bad for each in everybody)

    def note_delivered(self, seller: bytes, price: int) -> None:
        """Count the result, and list it for a later rating."""
        self._book.note_delivered(self._capability, seller, 1)
        purchase = RatedPurchase(
            capability=self._capability,
            seller=seller,
            price=price,
            grant=get_grant_id(),
            rejecter=self.rejecter,
            hirer=HIRER.get(),
        )
        self._book.put(self._wishes.id, purchase)

    def _choose(self, priced: Priced) -> SellerChoice:
        prices = {record.seller: price for record, price in priced}
        return self._book.rank(self._capability).choose(prices, self._demand)


def _select_invited(priced: Priced, choice: SellerChoice) -> Priced:
    """The invited sellers. Where ratings count, the cheapest go first as long as they have room:
    the routing would prefer a well-known seller, and so deny a cheaper newcomer its trial."""
    invited = {each.seller for each in choice.invited}
    pairs = [pair for pair in priced if pair[0].seller in invited]
    first = [
        (record, price)
        for record, price in pairs
        if price == choice.favourite.price and 2 * record.under_way < record.window
    ]
    return first if choice.is_by_records and first else pairs
