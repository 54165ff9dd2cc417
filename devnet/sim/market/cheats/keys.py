"""A simulated cheat that splits its bond among many keys, to be invited to more auctions.

Only a few sellers are invited to bid for each task, and they are drawn by the size of their bonds.
The markets of the other cheats have too few sellers for a draw to matter, so this one runs in a
large market (`crowd.py`).
"""

from collections.abc import Sequence
from math import sqrt
from statistics import fmean, variance

import msgspec

from crdt.facts import BiddingOpened, Fact
from devnet.sim.market.crowd import BUDGET, HonestMarket

_RIVALS = 86
_RIVAL_BOND = 10_000
_OWNER_BOND = 100_000
"""The cheat's total bond: a tenth of all bonds, those of the members included."""
_KEYS = 100
_TASKS_AT_ONCE = 8
"""The number of tasks that are open at once. It is small, so that the cheat's invitations are not
limited by the capacity of a single key.
"""
_ERRORS_MAX = 4


class KeysVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """The cheat's mean number of invitations per auction, with one key and with many."""

    keys: int
    auctions: int
    with_one: float
    with_many: float
    error: float
    """The standard error of the difference between the two means."""

    @property
    def has_paid(self) -> bool:
        return self.with_many - self.with_one > _ERRORS_MAX * self.error


def try_many_keys(seed: int, auctions: int = 400) -> KeysVerdict:
    one, many = (_count_invitations(seed, keys, auctions) for keys in (1, _KEYS))
    return KeysVerdict(
        keys=_KEYS,
        auctions=len(one),
        with_one=fmean(one),
        with_many=fmean(many),
        error=sqrt(variance(one) / len(one) + variance(many) / len(many)),
    )


def _count_invitations(seed: int, keys: int, auctions: int) -> list[int]:
    """For each auction, count the invited keys of a cheat that splits its bond among
    `keys` keys.
    """
    crowd = HonestMarket(seed=seed)
    crowd.hire([(_RIVAL_BOND, BUDGET // 2)] * _RIVALS)
    owned = set(crowd.hire([(_OWNER_BOND // keys, BUDGET // 2)] * keys))
    crowd.enrol()
    counts: list[int] = []

    def count(facts: Sequence[Fact]) -> None:
        opened = (fact for fact in facts if isinstance(fact, BiddingOpened))
        counts.extend(len(owned.intersection(fact.bidders)) for fact in opened)

    crowd.on_facts = count
    while len(counts) < auctions:
        crowd.open(_TASKS_AT_ONCE)
        crowd.finish()
    return counts
