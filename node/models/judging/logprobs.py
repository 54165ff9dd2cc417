"""Asks for the probabilities of an answer's tokens, hides them from the client, and reads them."""

import math
import random
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Annotated

import msgspec

from node.models.judging.faults import WholeAnswer
from node.models.judging.token_odds import CLAIMED_TOKENS, AnswerPosition, Spread
from node.models.nesting import Json
from node.models.thoughts import drop_thoughts
from protocols.calls.metering import TokenMeter, join_request

SPOTS = 4
PROMPT_FIELDS = ("model", "messages", "chat_template_kwargs", "reasoning_effort")
"""The fields that shape the prompt, and so go to a second copy."""
_NEUTRAL_FIELDS = frozenset(
    {
        *("stream", "stream_options", "max_tokens", "max_completion_tokens", "stop", "seed"),
        *("temperature", "top_p", "top_k", "min_p", "logprobs", "top_logprobs"),
        *("user", "safety_identifier", "cache_prompt", "prompt_cache_key"),
    }
)
"""These leave the model's own probabilities alone. Any other field must be off."""
_OFF = (b"null", b"false", b"0", b"0.0", b"[]", b"{}")
_OUTPUT_TOKENS_MAX = 32_768
"""With probabilities, a longer answer could exceed the size of a call."""
_COVERED_SHARE = 0.8
_ODDS_SUM_MIN, _ODDS_SUM_MAX = 0.01, 1.05
_dice = random.SystemRandom()
_WORD_START = re.compile(r"(?<=\S) (?=\S)")
_Fields = dict[str, msgspec.Raw]
_FIELDS, _CHOICES = msgspec.json.Decoder(_Fields), msgspec.json.Decoder(list[_Fields])


class _Candidate(msgspec.Struct, frozen=True):
    token: str = ""
    logprob: float | None = None
    data: list[Annotated[int, msgspec.Meta(ge=0, le=255)]] | None = msgspec.field(
        default=None, name="bytes"
    )

    @property
    def spelling(self) -> bytes:
        return bytes(self.data or ()) or self.token.encode()


class _Token(_Candidate, frozen=True):
    top_logprobs: list[_Candidate] | None = None

    @property
    def spread(self) -> Spread:
        named = (x for x in self.top_logprobs or () if x.logprob is not None)
        odds = {x.spelling: math.exp(min(0.0, x.logprob or 0.0)) for x in reversed(list(named))}
        # vLLM can be set to report logits instead, which have any sum.
        is_sound = _ODDS_SUM_MIN <= sum(odds.values()) <= _ODDS_SUM_MAX
        return {token: value for token, value in odds.items() if value and is_sound}


class _Logprobs(msgspec.Struct, frozen=True):
    content: list[_Token] | None = None


class _Choice(msgspec.Struct, frozen=True):
    logprobs: _Logprobs | None = None


class _Event(msgspec.Struct, frozen=True):
    choices: list[_Choice] | None = None


class _Part(msgspec.Struct, frozen=True):
    type: str


class _Message(msgspec.Struct, frozen=True):
    role: str
    content: msgspec.Raw = msgspec.Raw(b"null")


def is_checkable(meter: TokenMeter) -> bool:
    """Whether a request is a chat of text, whose answer another copy can continue."""
    if meter.path != "chat/completions" or (meter.request.get_limit() or 0) > _OUTPUT_TOKENS_MAX:
        return False
    with suppress(ValueError, KeyError, RecursionError):
        fields = _FIELDS.decode(meter.body)
        others = fields.keys() - _NEUTRAL_FIELDS - {*PROMPT_FIELDS, "n"}
        messages = msgspec.json.decode(fields["messages"], type=list[_Message])
        lists = (x.content for x in messages if bytes(x.content).startswith(b"["))
        parts = (part for each in lists for part in msgspec.json.decode(each, type=list[_Part]))
        return (
            all(bytes(fields[name]) in _OFF for name in others)
            and meter.request.count_choices() == 1
            and [message.role for message in messages[-1:]] == ["user"]
            and all(part.type == "text" for part in parts)
        )
    return False


def ask_for_logprobs(meter: TokenMeter) -> bytes | None:
    """The call's input with that wish; None if the client has its own."""
    fields: Json = _FIELDS.decode(meter.body)
    if bytes(fields.get("logprobs", b"null")) not in _OFF:
        return None
    fields |= {"logprobs": True, "top_logprobs": CLAIMED_TOKENS}
    return join_request(meter.path, msgspec.json.encode(fields))


def hide_logprobs(line: bytes) -> bytes:
    with suppress(ValueError, KeyError, RecursionError):  # then it has none that a client reads
        if b'"logprobs"' in line:
            fields: Json = _FIELDS.decode(line)
            choices: list[Json] = _CHOICES.decode(fields["choices"])
            hidden = [x | {"logprobs": None} if "logprobs" in x else x for x in choices]
            return msgspec.json.encode(fields | {"choices": hidden})
    return line


def _read_tokens(lines: Sequence[bytes]) -> Iterator[_Token]:
    with suppress(ValueError, RecursionError):
        for line in lines:
            for choice in msgspec.json.decode(line, type=_Event).choices or ():
                yield from (choice.logprobs and choice.logprobs.content) or ()


def read_first_spread(lines: Sequence[bytes]) -> Spread:
    """Empty if the answer has none."""
    return next((token.spread for token in _read_tokens(lines)), {})


def list_starts(text: str) -> list[int]:
    """The places in a text at which any tokenizer begins a token."""
    return [0, *(found.start() for found in _WORD_START.finditer(text))] if text else []


def read_claims(lines: Sequence[bytes], text: str) -> dict[int, Spread]:
    """The seller's spreads by their place in the text; none unless they cover most of it."""
    data = text.encode()
    starts = set(list_starts(text))
    claims = {}
    offset = place = 0
    previous = None
    for token in _read_tokens(lines):
        if not (spelling := token.spelling) or not data.startswith(spelling, offset):
            break
        # Some releases of SGLang give all tokens of a chunk the first one's alternatives.
        is_own, previous = token.top_logprobs != previous, token.top_logprobs
        if is_own and place in starts and spelling[0] & 0xC0 != 0x80 and len(token.spread) > 1:
            claims[place] = token.spread
        offset += len(spelling)
        place += sum(byte & 0xC0 != 0x80 for byte in spelling)  # the characters that begin here
    return claims if len(claims) >= _COVERED_SHARE * len(starts) else {}


def choose_spots(
    lines: Sequence[bytes], said: WholeAnswer, is_greedy: bool
) -> list[AnswerPosition]:
    """Without the seller's probabilities, only a greedy answer tells anything.

    Templates treat a begun answer's thoughts differently, so one with thoughts has no spots.
    """
    if said.reasoning or drop_thoughts(said.text) != said.text:
        return []
    claims = read_claims(lines, said.text)
    places = list(claims) or (list_starts(said.text) if is_greedy else [])
    chosen = _dice.sample(places, min(SPOTS, len(places)))
    return [make_spot(said.text, place, claims.get(place)) for place in chosen]


def make_spot(text: str, place: int, claim: Spread | None) -> AnswerPosition:
    return AnswerPosition(text[:place], text[place:], claim)
