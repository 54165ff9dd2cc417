"""Follows one request for a model, and keeps its answer for the reviewer."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

import trio

from node.calls.exchanges import BilledCall
from node.calls.orders import CallReceipt
from node.grants.purse import ASKER, Asker
from node.models.fit import ModelCopy
from node.models.judging.logprobs import hide_logprobs
from node.models.judging.steering import Steering
from protocols.calls.metering import TokenMeter

KEPT_BYTES_MAX = 16 << 20
"""A longer answer is not judged."""
_BYTES_PER_LINE = 64


class Withdrawal:
    """Lets a panel cancel a call that it no longer needs, and still learn its price."""

    def __init__(self) -> None:
        self.is_withdrawn = False
        """Set before such a cancellation, which then does not count against the seller."""
        self.is_bought = False
        self.bill: BilledCall | None = None
        self._billed = trio.Event()

    def note_bill(self, bill: BilledCall) -> None:
        self.bill = bill
        self._billed.set()

    async def wait_for_bill(self) -> None:
        if self.is_bought:
            await self._billed.wait()


@dataclass(eq=False)
class AnswerWatch:
    """`sources` are the copies to which the request may go.

    Whenever an answer could be checked, sellers get `with_logprobs` in place of the request. The
    decision to check it comes only after its end, so no seller can tell.
    """

    meter: TokenMeter
    sources: Mapping[bytes, ModelCopy]
    steering: Steering
    is_checkable: bool
    with_logprobs: bytes | None
    asker: Asker | None = field(default_factory=ASKER.get)
    withdrawal: Withdrawal = field(default_factory=Withdrawal)
    lines: list[bytes] = field(default_factory=list)
    size: int = 0

    def take(self, lines: list[bytes]) -> list[bytes]:
        """Keep a seller's lines, and return them as the client would have got them unwatched."""
        self.size += sum(map(len, lines)) + _BYTES_PER_LINE * len(lines)
        self.lines += lines if self.size <= KEPT_BYTES_MAX else ()
        return list(map(hide_logprobs, lines)) if self.with_logprobs else lines

    def take_whole(self, receipt: CallReceipt) -> CallReceipt:
        return replace(receipt, pieces=self.take(receipt.pieces))
