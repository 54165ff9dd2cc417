"""Lets the sellers' records decide among the servers that suit one request."""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from node.features.models.models.judging.record import SELLERS_SHARE, Fault, ModelRecord
from node.features.models.models.judging.record_book import ModelRecords
from protocols.calls.model_routing import Candidate
from protocols.calls.routing import SellerRecord, compute_retry_price_max

_UNCHECKED_MARKUP_PARTS = 8
"""A seller that has not passed its checks ranks as if it cost an eighth more."""
_NO_RECORD = ModelRecord()
_dice = random.SystemRandom()
Pick = Callable[[Sequence[Candidate]], tuple[SellerRecord, bool]]


class Steering:
    """`compared` is the seller for whose comparison chance has placed the request, if any."""

    def __init__(
        self,
        records: ModelRecords,
        model: str,
        sellers: Iterable[bytes],
        is_reliable: Callable[[bytes], bool],
        is_checkable: bool,
    ) -> None:
        self._records = records
        self._model = model
        self._is_reliable = is_reliable
        self._is_checkable = is_checkable
        self._stays = _dice.random() < SELLERS_SHARE
        self._has_chance: bytes | None = None
        self.compared: bytes | None = None
        for record in map(self._find, sellers):
            record.wait = max(0, record.wait - 1)

    def _find(self, seller: bytes) -> ModelRecord:
        return self._records.find(self._model, seller) or _NO_RECORD

    def choose(self, suited: Sequence[Candidate], pick: Pick) -> tuple[SellerRecord, bool]:
        """`pick` gives the best of some servers, and whether the request goes there now."""
        self.compared = None
        suited = list(map(self._mark_up, suited))
        sound = [each for each in suited if not self._find(each.record.seller).fault]
        due = [each for each in suited if self._is_due(each.record.seller)]
        best, is_now = pick(sound + due if sound else suited)
        record = self._find(best.seller)
        if record.fault and sound and is_now and self._has_chance is None:
            self._has_chance = best.seller
            record.take_chance()
        if record.log_odds is None:
            return best, is_now
        price = next(each.price for each in suited if each.record is best)
        price_max = compute_retry_price_max(price or 0)
        rivals = [x for x in sound if x.record is not best and (x.price or 0) <= price_max]
        self.compared = best.seller if rivals else None
        return pick(rivals) if rivals and not self._stays else (best, is_now)

    def _is_due(self, seller: bytes) -> bool:
        """Whether a faulty seller may have this request, by which it can then be judged."""
        record = self._find(seller)
        can_judge = record.fault is Fault.BROKEN or (record.fault and self._is_checkable)
        return bool(can_judge) and (not record.wait or seller == self._has_chance)

    def _mark_up(self, candidate: Candidate) -> Candidate:
        seller, price = candidate.record.seller, candidate.price
        if price is None or self._is_reliable(seller) or self._find(seller).has_passed:
            return candidate
        return replace(candidate, price=price + 1 + price // _UNCHECKED_MARKUP_PARTS)
