"""Counts a panel's answers, and says whom to ask next. It does no I/O."""

import math
import re
from collections.abc import Sequence
from contextlib import suppress

import msgspec

from protocols.votes.fold import OPEN_OPTIONS

_THOUGHTS = re.compile(r"\A\s*<think>.*?</think>", re.DOTALL)
_FENCE = re.compile(r"\A```\w*\n(.*)\n```\Z", re.DOTALL)
_FINAL_STOP = re.compile(r"(\.{1,3}|(?<![\d!])!{1,3})\Z")
_DECORATION = " \t\r\n\"'`*"
_WEIGHT_MIN = 0.01


def normalize(text: str) -> str:
    """One spelling for answers that differ only in capitals, spaces, quotes or JSON's layout."""
    text = _FENCE.sub(r"\1", _THOUGHTS.sub("", text).strip())
    if text.startswith(("{", "[")):
        with suppress(ValueError, RecursionError):
            return msgspec.json.encode(msgspec.json.decode(text), order="sorted").decode()
    return " ".join(
        _FINAL_STOP.sub("", text.strip(_DECORATION)).strip(_DECORATION).casefold().split()
    )


def compute_weight(right: int, asked: int) -> float:
    """The log-odds by which a model is better than a guess."""
    return max(_WEIGHT_MIN, math.log((right + 1) / (asked - right + 1) * (OPEN_OPTIONS - 1)))


class Ballot:
    """Members go by their index. In a tie, the answer of the heaviest, and then the first, wins."""

    def __init__(self, weights: Sequence[float]) -> None:
        self._weights = weights
        self._order = sorted(range(len(weights)), key=lambda member: -weights[member])
        self._answers: dict[int, str | None] = {}

    def note(self, member: int, text: str | None) -> None:
        """None is a member that has failed."""
        self._answers[member] = text and normalize(text)

    def _rank(self) -> list[tuple[float, int]]:
        """Each answer's weight and first member, the heaviest first."""
        groups: dict[str, list[int]] = {}
        for member in self._order:
            if (answer := self._answers.get(member)) is not None:
                groups.setdefault(answer, []).append(member)
        totals = [(sum(self._weights[x] for x in group), group[0]) for group in groups.values()]
        return sorted(totals, key=lambda total: -total[0])

    def list_next(self) -> list[int]:
        """The fewest further members that could decide; none once the others cannot change it."""
        first, second, *_ = (*(weight for weight, _ in self._rank()), 0.0, 0.0)
        lead = first - second
        unasked = [member for member in self._order if member not in self._answers]
        chosen = []
        while unasked and lead <= sum(self._weights[member] for member in unasked):
            chosen.append(unasked.pop(0))
            lead += self._weights[chosen[-1]]
        return chosen

    def find_winner(self) -> int | None:
        return next((member for _, member in self._rank()), None)

    def is_unanimous(self) -> bool:
        return len(self._rank()) <= 1
