"""Lets the sellers' records decide among the servers that suit one request."""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from node.models.judging.record import SELLERS_SHARE, AnswerFault, ModelRecord
from node.models.judging.record_book import ModelRecords
from protocols.calls.routing import CallExperience, compute_retry_price_max
from protocols.models.model_routing import ServerCandidate

_UNCHECKED_MARKUP_PARTS = 8
"""A seller that has not passed its checks ranks as if it cost an eighth more."""
_NO_RECORD = ModelRecord()
_dice = random.SystemRandom()
Pick = Callable[[Sequence[ServerCandidate]], tuple[CallExperience, bool]]


class Steering:
    """`compared` is the seller for whose comparison chance has placed the request, if any.

    The request `stays` with that seller, or else goes to a rival. It counts for that side whoever
    answers in the end, since a rival could otherwise refuse the prompts that break all copies.
    """

    def __init__(
        self,
        records: ModelRecords,
        model: str,
        sellers: Iterable[bytes],
        is_exempt: Callable[[bytes], bool],
        is_checkable: bool,
    ) -> None:
        """Checks do not count for a seller that `is_exempt`."""
        self._records = records
        self._model = model
        self._is_exempt = is_exempt
        self._is_checkable = is_checkable
        self._has_chance: bytes | None = None
        self.stays = _dice.random() < SELLERS_SHARE
        self.compared: bytes | None = None
        self.chosen: bytes | None = None
        """The server to which the request has gone last."""
        for record in map(self._find, sellers):
            record.wait = max(0, record.wait - 1)

    def _find(self, seller: bytes) -> ModelRecord:
        return self._records.find(self._model, seller) or _NO_RECORD

    def _find_fault(self, seller: bytes) -> AnswerFault | None:
        fault = self._find(seller).fault
        return None if fault is AnswerFault.OTHER_MODEL and self._is_exempt(seller) else fault

    def choose(self, suited: Sequence[ServerCandidate], pick: Pick) -> tuple[CallExperience, bool]:
        """`pick` gives the best of some servers, and whether the request goes there now."""
        suited = list(map(self._mark_up, suited))
        sound = [each for each in suited if not self._find_fault(each.record.seller)]
        due = [each for each in suited if self._is_due(each.record.seller)]
        best, is_now = pick(sound + due if sound else suited)
        record = self._find(best.seller)
        if self._find_fault(best.seller) and sound and is_now and self._has_chance is None:
            self._has_chance = best.seller
            record.take_chance()
        compared = None
        if record.log_odds is not None:
            price = next(each.price for each in suited if each.record is best)
            price_max = compute_retry_price_max(price or 0)
            if rivals := [x for x in sound if x.record is not best and (x.price or 0) <= price_max]:
                compared = best.seller
                best, is_now = (best, is_now) if self.stays else pick(rivals)
        if is_now:
            self.chosen = best.seller
            self.compared = self.compared or compared
        return best, is_now

    def _is_due(self, seller: bytes) -> bool:
        """Whether a faulty seller may have this request, by which it can then be judged."""
        fault = self._find_fault(seller)
        can_judge = fault is AnswerFault.BROKEN or (fault and self._is_checkable)
        return bool(can_judge) and (not self._find(seller).wait or seller == self._has_chance)

    def _mark_up(self, candidate: ServerCandidate) -> ServerCandidate:
        seller, price = candidate.record.seller, candidate.price
        if price is None or self._is_exempt(seller) or self._find(seller).has_passed:
            return candidate
        return replace(candidate, price=price + 1 + price // _UNCHECKED_MARKUP_PARTS)
