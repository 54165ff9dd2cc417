"""Checks one answer, by having other copies of its model continue it at a few places."""

import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec
import trio

from identity.errors import InvalidBytes
from node.calls.orders import CallReceipt
from node.models.judging.faults import read_answer
from node.models.judging.logprobs import (
    PROMPT_FIELDS,
    choose_spots,
    make_spot,
    read_claims,
    read_first_spread,
)
from node.models.judging.token_odds import (
    AnswerPosition,
    Spread,
    compute_excess,
    compute_least_excess,
    do_agree,
)
from node.models.nesting import Json
from node.problem import Problem
from protocols.bounded import put_newest
from protocols.calls.metering import TokenMeter, join_request

AskCopy = Callable[[bytes, TokenMeter], Awaitable[CallReceipt]]
"""Has one server answer a request. Raises Problem."""

REPEATED_TOKENS = 24
_PLAIN_SAMPLING = {
    "logprobs": True,
    "top_logprobs": 20,
    "temperature": 1,
    "top_p": 1,
    "top_k": -1,
    "min_p": 0,
    "presence_penalty": 0,
    "frequency_penalty": 0,
    "repetition_penalty": 1,
}
"""vLLM and SGLang take the model's own value for each that a request leaves out."""
_NO_LOGPROBS = {"logprobs": None, "top_logprobs": None}
_SYSTEM_MESSAGE = {"role": "system", "content": "You are a helpful assistant."}
_PATIENCE_SECONDS = 120.0
_TRIAL_TOKENS = 8
_TRIAL_QUESTION = "Name three rivers, in one sentence."
_RETRY_SECONDS = 600.0
_TRIALS_KEPT = 1_024


@dataclass(frozen=True)
class CheckingCopy:
    """Another copy. The word of one that `is_reliable` counts alone."""

    seller: bytes
    owner: bytes
    is_reliable: bool
    price: int
    """The most that one place of this answer costs there, in millionths of a credit."""


@dataclass(frozen=True)
class ModelFinding:
    """A positive `excess` that `is_settled` is a reliable copy's, or that of two which agree."""

    excess: float
    is_settled: bool
    checkers: Sequence[bytes]


Trials = dict[tuple[str, bytes], float]
"""By model and copy: the time until which it counts as unable to continue a text. That is -inf
once it has shown that it can."""


@dataclass(frozen=True)
class SellerAnswer:
    """A seller's answer to a `request`, for which it has counted `inputs` tokens."""

    seller: bytes
    request: Json
    spots: Sequence[AnswerPosition]
    inputs: int
    has_logprobs: bool


class _Incomparable(Exception):
    """An honest server's way of sampling or of writing the prompt could explain a difference."""


class ModelCheck:
    """`spent` is the price of the calls so far, in millionths of a credit."""

    def __init__(self, answer: SellerAnswer, ask: AskCopy, trials: Trials) -> None:
        self._answer = answer
        self._request = {x: answer.request[x] for x in PROMPT_FIELDS if x in answer.request}
        self._prompt = str(self._request["messages"])
        self._ask = ask
        self._trials = trials
        self._inputs: dict[bytes, int] = {}
        """The tokens that each asked copy has counted for the answer's prompt."""
        self.spent = 0
        self.has_evaded = False
        """Whether the seller has given no usable answer when it was asked again."""

    async def run(self, checkers: Sequence[CheckingCopy], may_repeat: bool) -> ModelFinding | None:
        """Ask at most two of the `checkers`, the first ones first. None if that tells nothing.

        If the answer cannot be compared and the check `may_repeat` it, the seller is asked again.
        """
        with suppress(_Incomparable):
            if self._answer.spots:
                return await self._compare(self._request, self._answer.spots, checkers, True)
        finding = await self._repeat(checkers) if may_repeat else None
        if self.has_evaded and self._answer.spots:  # then its own count of tokens excuses nothing
            with suppress(_Incomparable):
                finding = await self._compare(self._request, self._answer.spots, checkers, True)
        return finding

    async def _repeat(self, checkers: Sequence[CheckingCopy]) -> ModelFinding | None:
        """At temperature 0 and without penalties, all servers report the model's own odds."""
        for checker in checkers:
            if await self._can_continue(checker):
                break
        else:
            return None
        request = self._request
        if await self._has_other_prompt(checker):
            request = request | {"messages": [_SYSTEM_MESSAGE, *request["messages"]]}
        wishes = {"temperature": 0} | ({} if self._answer.has_logprobs else _NO_LOGPROBS)
        lines = await self._call(self._answer.seller, request | wishes, REPEATED_TOKENS)
        spots = await trio.to_thread.run_sync(choose_spots, lines, read_answer(lines), True)
        self.has_evaded = not spots
        return await self._compare(request, spots, checkers, False) if spots else None

    async def _compare(
        self,
        request: Json,
        spots: Sequence[AnswerPosition],
        checkers: Sequence[CheckingCopy],
        is_clients: bool,
    ) -> ModelFinding | None:
        """A request that `is_clients` has left the sampling to the seller. Raises _Incomparable."""
        spots = sorted(spots, key=lambda spot: len(spot.before))  # for the servers' caches
        first: tuple[CheckingCopy, list[Spread], float] | None = None
        asked = 0
        for checker in checkers:
            if (first and first[0].owner == checker.owner) or not await self._can_continue(checker):
                continue
            if (asked := asked + 1) > 2:
                break
            if not (spreads := await self._probe(checker.seller, request, spots)):
                continue
            if (excess := compute_excess(spots, spreads, self._prompt)) is None:
                continue
            if excess > 0 and is_clients:
                excess = await self._find_unexplained(spots, spreads, checker)
            if excess <= 0 or checker.is_reliable:
                return ModelFinding(excess, True, [checker.seller])
            if first is not None:
                both = [first[0].seller, checker.seller]
                return ModelFinding(min(excess, first[2]), do_agree(first[1], spreads), both)
            first = checker, spreads, excess
        return first and ModelFinding(first[2], False, [first[0].seller])

    async def _find_unexplained(
        self, spots: Sequence[AnswerPosition], spreads: Sequence[Spread], checker: CheckingCopy
    ) -> float:
        """The excess that no honest server's ways explain. Raises _Incomparable if none is left."""
        stated = self._answer.request.get("temperature")
        temperature = stated if isinstance(stated, int | float) else None
        excess = await trio.to_thread.run_sync(
            compute_least_excess, spots, spreads, self._prompt, temperature
        )
        if excess <= 0 or (not self.has_evaded and await self._has_other_prompt(checker)):
            raise _Incomparable
        return excess

    async def _has_other_prompt(self, checker: CheckingCopy) -> bool:
        """Some templates add a system message to a chat without one, and some servers do not."""
        if any(x.get("role") in ("system", "developer") for x in self._request["messages"]):
            return False
        if checker.seller not in self._inputs:
            await self._call(checker.seller, self._request, 1)
        return self._inputs.get(checker.seller) != self._answer.inputs

    async def _can_continue(self, checker: CheckingCopy) -> bool:
        """Some servers begin a new answer instead. Two of those would agree against anybody.

        So a copy must first continue a text of its own, with the probabilities that it had named.
        """
        key = self._request["model"], checker.seller
        if (unable_until := self._trials.get(key, 0.0)) == -math.inf:
            return True
        if key in self._trials and trio.current_time() < unable_until:
            return False
        request = self._request | {"messages": [{"role": "user", "content": _TRIAL_QUESTION}]}
        lines = await self._call(checker.seller, request | {"temperature": 0}, _TRIAL_TOKENS)
        text = read_answer(lines).text
        claims = read_claims(lines, text)
        is_able = False
        if place := max(claims, default=0):
            spot = make_spot(text, place, None)
            spreads = await self._probe(checker.seller, request, [spot])
            is_able = bool(spreads) and do_agree([claims[place]], spreads)
        self._note_trial(checker.seller, is_able)
        return is_able

    def _note_trial(self, seller: bytes, is_able: bool) -> None:
        until = -math.inf if is_able else trio.current_time() + _RETRY_SECONDS
        put_newest(self._trials, (self._request["model"], seller), until, _TRIALS_KEPT)

    async def _probe(
        self, seller: bytes, request: Json, spots: Sequence[AnswerPosition]
    ) -> list[Spread]:
        """A copy's spread at each spot; nothing if it fails at one."""
        spreads = []
        for spot in spots:
            probe = dict(request)
            if spot.before:
                begun = {"role": "assistant", "content": spot.before}
                probe |= {"messages": [*request["messages"], begun]}
                probe |= {"continue_final_message": True, "add_generation_prompt": False}
            if not (spread := read_first_spread(await self._call(seller, probe, 1))):
                return []
            spreads.append(spread)
        return spreads

    async def _call(self, seller: bytes, request: Json, tokens: int) -> list[bytes]:
        fields = _PLAIN_SAMPLING | request | {"max_tokens": tokens}
        fields = {name: value for name, value in fields.items() if value is not None}
        with trio.move_on_after(_PATIENCE_SECONDS) as patience, suppress(Problem, InvalidBytes):
            meter = TokenMeter(join_request("chat/completions", msgspec.json.encode(fields)))
            receipt = await self._ask(seller, meter)
            self.spent += receipt.paid.price
            if request["messages"] == self._request["messages"]:
                self._inputs[seller] = receipt.paid.inputs
            return receipt.pieces
        if patience.cancelled_caught:  # checks take turns, so a slow copy would hold up all
            self._note_trial(seller, is_able=False)
        return []
