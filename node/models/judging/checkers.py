"""Finds the copies that may check a seller's answer."""

import random
from collections.abc import Collection, Mapping
from statistics import median_high

from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.models.fit import ModelCopy
from node.models.judging.check import REPEATED_TOKENS, CheckingCopy
from node.models.judging.record_book import ModelRecords
from node.models.shelf import Shelf
from node.place import NodeContext
from node.services.inviter_book import InviterBook
from protocols.calls.routing import SPREAD_FACTOR

_SELLERS_PRICE_FACTOR = 10
"""Two dear copies make each other's price the usual one, so the checked seller's limits it too."""


class Checkers:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._shelf = node.services[Shelf]
        self._records = node.services[ModelRecords]

    def is_reliable(self, seller: bytes) -> bool:
        """Whether a server is the owner's, or one that the owner trusts."""
        node = self._node
        if seller == node.key.public or seller in node.own_machines:
            return True
        trusted = node.services[SoldCapabilities].sharing.trusted
        return bool(trusted) and compute_peer_id(seller) in trusted

    def _find_owner(self, seller: bytes) -> bytes:
        books = self._node.services.list_of(InviterBook)
        return books[0].find_guest(seller) if books else seller

    def compute_price(self, model: str, seller: bytes, tokens: int) -> int:
        """The most that a seller takes for repeating the start of an answer."""
        listed = (x.model for x in self._shelf.list_others().get(model, ()) if x.seller == seller)
        return sum(tokens * x.per_input + REPEATED_TOKENS * x.per_output for x in listed)

    def list_for(
        self, model: str, seller: bytes, eligible: Collection[bytes], tokens: int
    ) -> list[CheckingCopy]:
        """Those of the servers `eligible` for a request of so many `tokens`, the best first."""
        prices = {
            each.seller: tokens * each.model.per_input + each.model.per_output
            for each in self._shelf.list_others().get(model, ())
            if each.seller in eligible
        }
        me, owner = self._node.key.public, self._find_owner(seller)
        found = [CheckingCopy(me, me, True, 0)] if me in eligible else []
        for other, price in prices.items():
            checker = CheckingCopy(other, self._find_owner(other), self.is_reliable(other), price)
            record = self._records.find(model, other)
            usual = median_high([prices[x] for x in prices if x != other] or [0])
            is_other = other != seller and (checker.is_reliable or checker.owner != owner)
            price_max = SPREAD_FACTOR * usual
            if not checker.is_reliable:
                price_max = min(price_max, _SELLERS_PRICE_FACTOR * prices.get(seller, 0))
            if is_other and price <= price_max and not (record and record.fault):
                found.append(checker)
        random.shuffle(found)
        return sorted(found, key=lambda x: (x.seller != me, not x.is_reliable))


def have_same_weights(sources: Mapping[bytes, ModelCopy], sellers: Collection[bytes]) -> bool:
    """Whether all these copies state the same weights. What is not stated never matches."""
    traits = [sources[seller].traits for seller in sellers]
    digests = {each.digest if each else "" for each in traits}
    quantizations = {each.quantization.lower() if each else "" for each in traits}
    stated = digests if any(digests) else quantizations
    return len(stated) == 1 and all(stated)
