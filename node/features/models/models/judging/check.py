"""Checks one answer, by having other copies of its model continue it at a few places."""

import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec
import trio

from identity.errors import InvalidBytes
from node.features.calls.calls.orders import Receipt
from node.features.models.models.judging.faults import read_answer
from node.features.models.models.judging.logprobs import (
    PROMPT_FIELDS,
    make_spot,
    read_claims,
    read_first_spread,
)
from node.features.models.models.judging.token_odds import (
    Sampling,
    Spot,
    Spread,
    compute_excess,
    do_agree,
)
from node.features.models.models.nesting import Json
from node.problem import Problem
from protocols.bounded import put_newest
from protocols.calls.metering import TokenMeter, join_request

AskCopy = Callable[[bytes, TokenMeter], Awaitable[Receipt]]
"""Has one server answer a request. Raises Problem."""

SPOTS = 4
_TOKENS_NAMED = 20
_PATIENCE_SECONDS = 120.0
_TRIAL_TOKENS = 8
_TRIAL_QUESTION = "Name three rivers, in one sentence."
_RETRY_SECONDS = 600.0
_TRIALS_KEPT = 1_024


@dataclass(frozen=True)
class Checker:
    """Another copy. The word of one that `is_reliable` counts alone."""

    seller: bytes
    owner: bytes
    is_reliable: bool
    price: int
    """The most that one place of this answer costs there, in millionths of a credit."""


@dataclass(frozen=True)
class Finding:
    """A positive `excess` that `is_settled` is a reliable copy's, or that of two which agree."""

    excess: float
    is_settled: bool
    checkers: Sequence[bytes]


Trials = dict[tuple[str, bytes], float]
"""By model and copy: the time until which it counts as unable to continue a text. That is -inf
once it has shown that it can."""


class Check:
    """`spent` is the price of the calls so far, in millionths of a credit."""

    def __init__(self, request: Json, spots: Sequence[Spot], ask: AskCopy, trials: Trials) -> None:
        self._request = {name: request[name] for name in PROMPT_FIELDS if name in request}
        temperature = request.get("temperature")
        self._sampling = Sampling(
            temperature if isinstance(temperature, int | float) else 1.0,
            bool(
                request.get("top_k")
                or request.get("min_p")
                or request.get("top_p") not in (None, 1)
            ),
        )
        self._prompt = str(request["messages"])
        self._spots = sorted(spots, key=lambda spot: len(spot.before))  # for the servers' caches
        self._ask = ask
        self._trials = trials
        self.spent = 0

    async def run(self, checkers: Sequence[Checker]) -> Finding | None:
        """Ask at most two of the `checkers`, the first ones first. None if that tells nothing."""
        first: tuple[Checker, list[Spread], float] | None = None
        asked = 0
        for checker in checkers:
            if (first and first[0].owner == checker.owner) or not await self._can_continue(checker):
                continue
            if (asked := asked + 1) > 2:
                break
            if not (spreads := await self._probe(checker.seller, self._request, self._spots)):
                continue
            excess = compute_excess(self._spots, spreads, self._sampling, self._prompt)
            if excess is None:
                continue
            if excess <= 0 or checker.is_reliable:
                return Finding(excess, True, [checker.seller])
            if first is not None:
                both = [first[0].seller, checker.seller]
                return Finding(min(excess, first[2]), do_agree(first[1], spreads), both)
            first = checker, spreads, excess
        return first and Finding(first[2], False, [first[0].seller])

    async def _can_continue(self, checker: Checker) -> bool:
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

    async def _probe(self, seller: bytes, request: Json, spots: Sequence[Spot]) -> list[Spread]:
        """A copy's spread at each spot; nothing if it fails at one."""
        spreads = []
        for spot in spots:
            probe = request | {"temperature": 1}
            if spot.before:
                begun = {"role": "assistant", "content": spot.before}
                probe |= {"messages": [*request["messages"], begun]}
                probe |= {"continue_final_message": True, "add_generation_prompt": False}
            if not (spread := read_first_spread(await self._call(seller, probe, 1))):
                return []
            spreads.append(spread)
        return spreads

    async def _call(self, seller: bytes, request: Json, tokens: int) -> list[bytes]:
        fields = request | {"max_tokens": tokens, "logprobs": True, "top_logprobs": _TOKENS_NAMED}
        with trio.move_on_after(_PATIENCE_SECONDS) as patience, suppress(Problem, InvalidBytes):
            meter = TokenMeter(join_request("chat/completions", msgspec.json.encode(fields)))
            receipt = await self._ask(seller, meter)
            self.spent += receipt.paid.price
            return receipt.pieces
        if patience.cancelled_caught:  # checks take turns, so a slow copy would hold up all
            self._note_trial(seller, is_able=False)
        return []
