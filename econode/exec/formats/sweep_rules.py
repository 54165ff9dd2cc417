"""The rules for placing a sweep's inputs that both its command and its node apply."""

from collections.abc import Sequence

ATTENDED_UNREACHABLE_SECONDS_MIN = 20
"""Attended inputs leave an unreachable machine for an idle one after as long as they had run, and
at least this."""
UNREACHABLE = "it cannot be reached"


def deal(count: int, weights: Sequence[int], room: Sequence[int]) -> list[int]:
    """The place of each input, in proportion to `weights`. They must have `room` for all.

    Places take turns, so the last inputs are the last of every queue.
    """
    dealt = [0] * len(weights)
    places = []
    for _ in range(count):
        open_places = (place for place in range(len(dealt)) if dealt[place] < room[place])
        chosen = min(open_places, key=lambda place: (dealt[place] + 1 << 32) // weights[place])
        dealt[chosen] += 1
        places.append(chosen)
    return places
