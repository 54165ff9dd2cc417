"""Counts a panel's answers, and says whom to ask next. It does no I/O."""

import math
from collections.abc import Collection, Sequence

from node.models.panels.spelling import normalize
from protocols.tasks.votes.fold import OPEN_OPTIONS

_WEIGHT_MIN = 0.01


def compute_weight(right: int, answered: int) -> float:
    """The log-odds by which a model has shown itself better than a guess."""
    odds = (right + 1) / (answered - right + 1) * (OPEN_OPTIONS - 1)
    return max(_WEIGHT_MIN, math.log(odds)) if right else _WEIGHT_MIN


class PanelBallot:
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

    def list_next(self, late: Collection[int] = ()) -> list[int]:
        """The fewest further members that could decide, even if the `late` ones never answer.

        Without such, the list is empty once the others cannot change the result.
        """
        first, second, *_ = (*(weight for weight, _ in self._rank()), 0.0, 0.0)
        lead = first - second
        unasked = [member for member in self._order if member not in self._answers]
        doubt = sum(self._weights[member] for member in unasked if member in late)
        unasked = [member for member in unasked if member not in late]
        chosen = []
        while unasked and lead <= doubt + sum(self._weights[member] for member in unasked):
            chosen.append(unasked.pop(0))
            lead += self._weights[chosen[-1]]
        return chosen

    def find_winner(self) -> int | None:
        return next((member for _, member in self._rank()), None)

    def is_unanimous(self) -> bool:
        return len(self._rank()) <= 1
