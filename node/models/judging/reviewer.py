"""Judges each answer after its client has it, and has a sample checked at other copies."""

import random
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

import msgspec
import trio

from econode.functions.scheduling.check_rate import compute_check_interval
from node.calls.buyer import Buyer
from node.calls.orders import CallReceipt
from node.calls.ratings.service import Ratings
from node.calls.spending import Spending
from node.grants.book import GRANTS_MAX
from node.grants.purse import ASKER
from node.models.fit import ModelCopy
from node.models.judging.check import (
    REPEATED_TOKENS,
    AskCopy,
    ModelCheck,
    ModelFinding,
    SellerAnswer,
    Trials,
)
from node.models.judging.checkers import Checkers, have_same_weights
from node.models.judging.faults import (
    WholeAnswer,
    find_fault,
    is_endless,
    outlasts_prompt,
    read_answer,
)
from node.models.judging.logprobs import (
    SPOTS,
    ask_for_logprobs,
    choose_spots,
    is_checkable,
)
from node.models.judging.record import ModelRecord
from node.models.judging.record_book import ModelRecords
from node.models.judging.steering import Steering
from node.models.judging.watch import KEPT_BYTES_MAX, AnswerWatch
from node.models.message_requests import translate_message
from node.models.nesting import Json
from node.place import NodeContext
from node.problem import Problem
from node.tasks.forecasts.seller_records import SellerRecords
from protocols.bounded import put_newest
from protocols.calls.metering import BYTES_PER_TOKEN, TokenMeter
from protocols.calls.rates import MICRO

SPENDING_PARTS = 20
"""Once a seller is known, checks cost at most one part in so many of what answers cost."""
_WAITING_ANSWERS_MAX, _WAITING_CHECKS_MAX = 1_024, 8
_WAITING_BYTES_MAX = 128 << 20
_LAST_LINES, _LAST_BYTES = 400, 2 << 20
"""An unfinished answer is read in the event loop, so only the end of a short one is."""
_SHORTEST_CUT_TOKENS = 64
"""The least that a server's own limit is taken to allow."""
_SPARED_PARTS = 10
"""A check leaves a token at least one part in so many of its limit, for its client's requests."""
_dice = random.SystemRandom()


@dataclass(eq=False)
class _Review:
    watch: AnswerWatch
    receipt: CallReceipt
    ask: AskCopy

    @property
    def model(self) -> str:
        return self.watch.meter.request.model

    @property
    def size(self) -> int:
        return len(self.watch.meter.body) + min(self.watch.size, KEPT_BYTES_MAX)

    @property
    def payer(self) -> int | None:
        return self.watch.asker.grant.id if self.watch.asker else None


class Reviewer:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._records = node.services[ModelRecords]
        self._checkers = Checkers(node)
        self._to_judge, self._unjudged = trio.open_memory_channel[_Review](_WAITING_ANSWERS_MAX)
        self._to_check, self._unchecked = trio.open_memory_channel[_Review](_WAITING_CHECKS_MAX)
        self._waiting_bytes = 0
        self._trials: Trials = {}
        self._savings: dict[int | None, int] = {}
        """By token: the millionths of a credit that checks of known sellers may still cost."""

    def describe(self, model: str, seller: bytes) -> str:
        """A copy's record in words."""
        if seller == self._node.key.public:
            return "this node's own"
        record = self._records.find(model, seller) or ModelRecord()
        return record.describe(is_trusted=self._checkers.is_reliable(seller))

    def describe_sellers(self) -> dict[bytes, list[str]]:
        """Each seller's records in words, the faulty models first."""
        described = defaultdict[bytes, list[str]](list)
        for model, seller in self._records.list_keys():
            described[seller].append(f"{model} ({self.describe(model, seller)})")
        return dict(described)

    def watch(self, meter: TokenMeter, sources: Mapping[bytes, ModelCopy]) -> AnswerWatch:
        """Call this for a request that makes text."""
        model, is_reliable = meter.request.model, self._checkers.is_reliable
        is_exempt = is_reliable if self._node.config.calls.check_models else lambda _: True
        may_check = len(sources) > 1 and not all(map(is_exempt, sources)) and is_checkable(meter)
        steering = Steering(self._records, model, sources, is_exempt, may_check)
        with_logprobs = ask_for_logprobs(meter) if may_check else None
        return AnswerWatch(meter, sources, steering, may_check, with_logprobs)

    def submit(self, watch: AnswerWatch, receipt: CallReceipt, ask: AskCopy) -> None:
        """Have an answer judged. If too many wait, it counts neither for its seller nor against."""
        review = _Review(watch, receipt, ask)
        is_own = receipt.seller == self._node.key.public
        has_room = self._waiting_bytes + review.size <= _WAITING_BYTES_MAX
        if watch.size > KEPT_BYTES_MAX:
            self.note_unfinished(watch)
        elif has_room and (watch.steering.compared or not is_own):
            self._waiting_bytes += review.size * _offer(self._to_judge, review)

    def note_unfinished(self, watch: AnswerWatch) -> None:
        """Count a request that has failed, or whose client has hung up.

        On a rival's side it counts as broken, so that hanging up on rivals blames no seller.
        """
        model, steering = watch.meter.request.model, watch.steering
        last_lines = watch.lines[-_LAST_LINES:] if watch.size <= _LAST_BYTES else []
        repeats = is_endless(read_answer(last_lines, watch.meter.path))
        if repeats and steering.chosen not in (None, self._node.key.public):
            self._records.open(model, steering.chosen or b"").note_answer(is_broken=True)
        if steering.compared and (repeats or not steering.stays):
            record = self._records.open(model, steering.compared)
            record.note_compared(steering.stays, is_broken=True)

    async def run(self) -> None:
        await self._records.leave()  # or a crash would have reports taken back twice
        while self._records.to_clear:
            self._node.services[Ratings].take_back_wrong(self._records.to_clear.pop())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._check_in_turn)
            async for review in self._unjudged:
                self._waiting_bytes -= review.size
                self._record(review, await trio.to_thread.run_sync(_is_broken, review))

    def _record(self, review: _Review, is_broken: bool) -> None:
        watch, seller = review.watch, review.receipt.seller
        is_own = seller == self._node.key.public
        if not is_own:
            self._records.open(review.model, seller).note_answer(is_broken)
        if (compared := watch.steering.compared) is not None:
            self._records.open(review.model, compared).note_compared(
                watch.steering.stays, is_broken
            )
        if is_own:
            return
        price = review.receipt.paid.price
        self._save_up(review, price // SPENDING_PARTS)
        if is_broken:
            return
        self._node.services[Buyer].scout.note_outcome(seller, True, price)
        if watch.is_checkable and not self._checkers.is_reliable(seller):
            passed = self._records.open(review.model, seller).passed
            interval = compute_check_interval(passed, self._is_suspect(seller))
            if self._is_watched(review) or not _dice.randrange(interval):
                _offer(self._to_check, review)

    def _save_up(self, review: _Review, amount: int) -> None:
        total = self._savings.get(review.payer, 0) + amount
        put_newest(self._savings, review.payer, total, 2 * GRANTS_MAX)

    def _is_suspect(self, seller: bytes) -> bool:
        return self._node.services[SellerRecords].read(seller).is_suspect

    def _is_watched(self, review: _Review) -> bool:
        seller = review.receipt.seller
        return self._records.open(review.model, seller).is_watched(self._is_suspect(seller))

    # --- checks -----------------------------------------------------------------------------------

    async def _check_in_turn(self) -> None:
        async for review in self._unchecked:
            ASKER.set(review.watch.asker)
            await self._check(review)

    async def _check(self, review: _Review) -> None:
        watch, seller = review.watch, review.receipt.seller
        answer = await trio.to_thread.run_sync(_read_for_check, review)
        longest = max((len(spot.before) for spot in answer.spots), default=0)
        tokens = answer.inputs + max(2 * longest // BYTES_PER_TOKEN, 2 * REPEATED_TOKENS)
        checkers = self._checkers.list_for(review.model, seller, watch.sources, tokens)
        is_watched = self._is_watched(review)
        # Each check can pay for a repeat. Else a seller that needs one would never get it.
        repeat_cost = self._checkers.compute_price(review.model, seller, tokens)
        cost_max = (2 * SPOTS + 1) * sum(sorted(checker.price for checker in checkers)[-2:])
        may_repeat = self._can_pay(review, cost_max + repeat_cost, is_watched)
        if not may_repeat:
            checkers = [checker for checker in checkers if not checker.price]
            may_repeat = self._can_pay(review, repeat_cost, is_watched)
        if not (answer.request and checkers):
            return
        self._records.open(review.model, seller).note_attempt()
        check = ModelCheck(answer, review.ask, self._trials)
        finding = await check.run(checkers, may_repeat)
        self._save_up(review, 0 if is_watched else -check.spent)
        if finding is not None:
            self._note_finding(review, finding)
        elif check.has_evaded:
            self._records.open(review.model, seller).note_uncheckable()

    def _can_pay(self, review: _Review, cost: int, is_watched: bool) -> bool:
        asker = review.watch.asker
        left = self._node.services[Spending].find_remaining_micro(asker)
        if cost and asker and left is not None:
            spared = (asker.grant.limit or 0) * MICRO // _SPARED_PARTS
            if left - cost < spared:
                return False
        return is_watched or cost <= self._savings.get(review.payer, 0)

    def _note_finding(self, review: _Review, finding: ModelFinding) -> None:
        seller = review.receipt.seller
        record = self._records.open(review.model, seller)
        if not finding.is_settled:
            record.note_dispute(finding.excess)
            return
        # A token may be an untrusted program's, which could choose prompts that tell copies apart.
        are_same = have_same_weights(review.watch.sources, [seller, *finding.checkers])
        if record.note_check(finding.excess, is_public=are_same and review.watch.asker is None):
            self._node.services[Ratings].note_wrong(seller)


def _offer(channel: trio.MemorySendChannel[_Review], review: _Review) -> bool:
    try:
        channel.send_nowait(review)
    except trio.WouldBlock:
        return False
    return True


def _read(watch: AnswerWatch) -> tuple[Json, WholeAnswer]:
    """The request in the form of a chat, and its answer. Blocks."""
    request: Json = {}
    with suppress(ValueError, RecursionError, Problem):  # its answer must then only have a text
        request = msgspec.json.decode(watch.meter.body)
        if watch.meter.path == "messages":
            request = msgspec.json.decode(translate_message(request).body)
    return request, read_answer(watch.lines, watch.meter.path)


def _is_broken(review: _Review) -> bool:
    request, said = _read(review.watch)
    if (said.is_cut and is_endless(said)) or outlasts_prompt(request, said):
        return True
    # A seller must not excuse a broken answer by calling it cut.
    limit, paid = review.watch.meter.request.get_limit(), review.receipt.paid
    said.is_cut &= bool(paid.refusal) or 2 * paid.outputs >= (limit or _SHORTEST_CUT_TOKENS)
    return bool(find_fault(request, said))


def _read_for_check(review: _Review) -> SellerAnswer:
    """Blocks."""
    request, said = _read(review.watch)
    lines, receipt = review.watch.lines, review.receipt
    spots = choose_spots(lines, said, request.get("temperature") == 0)
    has_logprobs = any(b'"top_logprobs"' in line for line in lines)
    return SellerAnswer(receipt.seller, request, spots, receipt.paid.inputs, has_logprobs)
