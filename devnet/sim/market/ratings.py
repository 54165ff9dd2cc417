"""Cheats on the reputation for direct work, against the real scores and the real choice of sellers.

Honest buyers have used two sellers. A new buyer, which has only their summaries and those of the
cheat's keys, then awards calls at varying prices. In the control, each summary counts in full.
"""

import random

import msgspec

from crdt.direct_reputation import OWN_ALLOWANCE, WorkTally, compute_masses, share_allowances
from crdt.reputation import SellerMasses
from protocols.calls.rates import MICRO
from protocols.calls.routing import CallExperience, choose

RING = "a ring pays itself"
SLANDER = "fresh keys slander"
NEW_KEY = "a new key after a bad record"
PRAISED_KEY = "a new key with a ring"
CHEATS = (RING, SLANDER, NEW_KEY, PRAISED_KEY)
BUYERS, KEYS, CALLS, CREDITS = 20, 50, 1_000, 10_000
"""The cheat spreads as many credits over its KEYS as one honest buyer holds."""
GAIN_TOLERATED = CALLS // (BUYERS + 1)
"""A cheat may move no greater share of the calls than its share of the raters' credits."""
_HONEST, _CHEAT, _RENAMED, _NEWCOMER = (bytes([number]) * 32 for number in range(4))

_Summaries = dict[bytes, list[WorkTally]]


class RatingVerdict(msgspec.Struct, frozen=True):
    """The calls that the cheat's seller wins without the cheat, and those that the cheat adds."""

    cheat: str
    calls: int
    gain: int
    gain_unweighted: int


def run_cheat(seed: int, cheat: str) -> RatingVerdict:
    chance = random.Random(seed)
    honest = {chance.randbytes(32): _make_experience(chance) for _ in range(BUYERS)}
    forged = _forge([chance.randbytes(32) for _ in range(KEYS)], cheat)
    credits = dict.fromkeys([*honest, _NEWCOMER], CREDITS) | dict.fromkeys(forged, CREDITS // KEYS)
    seller = _RENAMED if cheat in (NEW_KEY, PRAISED_KEY) else _CHEAT

    def compare(allowances: dict[bytes, int]) -> tuple[int, int]:
        before = _count_awards(seed, _CHEAT, compute_masses(honest, allowances, 0))
        after = _count_awards(seed, seller, compute_masses(honest | forged, allowances, 0))
        return before, after - before

    calls, gain = compare(share_allowances(credits, _NEWCOMER))
    _, gain_unweighted = compare(dict.fromkeys(credits, OWN_ALLOWANCE))
    return RatingVerdict(cheat, calls, gain, gain_unweighted)


def _make_experience(chance: random.Random) -> list[WorkTally]:
    """An honest buyer's tallies. The cheat's seller fails half of its calls, and some are wrong."""
    calls = chance.randint(20, 200)
    half = calls // 2
    return [
        WorkTally(_HONEST, 0, calls, chance.randint(0, 2), 0, calls * MICRO),
        WorkTally(_CHEAT, 0, half, half, chance.randint(0, 3), half * MICRO),
    ]


def _forge(keys: list[bytes], cheat: str) -> _Summaries:
    if cheat == NEW_KEY:
        return {}
    if cheat == SLANDER:
        return {key: [WorkTally(_HONEST, 0, failed=CALLS, wrong=CALLS)] for key in keys}
    praise = [WorkTally(key, 0, CALLS, paid=CALLS * MICRO) for key in (_CHEAT, _RENAMED, *keys)]
    return dict.fromkeys(keys, praise)


def _count_awards(seed: int, seller: bytes, masses: dict[bytes, SellerMasses]) -> int:
    """The calls that `seller` wins against the honest one. Prices vary by a fifth either way."""
    chance = random.Random(seed)
    records = [
        CallExperience(x, score_ppm=masses.get(x, SellerMasses()).score_ppm())
        for x in (seller, _HONEST)
    ]
    rounds = ([(each, chance.randint(800, 1_200)) for each in records] for _ in range(CALLS))
    return sum(choose(priced, 0) is records[0] for priced in rounds)
