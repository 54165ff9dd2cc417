"""Simulated attacks on the way that members share fees.

Each runs for months, and is compared with the same network without the attack.

Each operation pays a fee into the treasury, which is shared among the members once it holds enough.
An attack is a function that plays one day in a `YearVillage`: a simulated committee of four.
"""

from collections.abc import Callable

import msgspec

from devnet.sim.market.years import DAY_MS, NAMES, Said, YearVillage
from protocols.genesis import Parameters
from protocols.ledger.operations.operation import JoinCommittee, LeaveCommittee, Transfer
from protocols.ledger.semantics import SUPPORTED

MEMBER, SYBIL = "m0", "x0"
"""The attacker's two accounts: a member that is the primary, and a second account."""
TRAFFIC = 30
"""The number of operations that the other members send each day."""
OWN = 5
"""Operations of the attacker each day, with or without an attack."""

Attack = Callable[[YearVillage, list[Said], int], None]


class FeeAttack(msgspec.Struct, frozen=True):
    """The result of an attack: the credits that it gained, including the attacker's part of the
    treasury."""

    name: str
    days: int
    gain: int


def pay(village: YearVillage, source: str, to: str) -> Said:
    return source, Transfer(village.keys[to], 1)


def live_honestly(village: YearVillage, traffic: list[Said], day: int) -> None:
    village.order([*(pay(village, MEMBER, SYBIL) for _ in range(OWN)), *traffic], DAY_MS)


def catch_up(village: YearVillage, days: int) -> None:
    """Order the attacker's postponed payments, so that it has made OWN for each of `days` days."""
    done = village.state.next_nonce(village.keys[MEMBER]) - 2  # its first operation was no payment
    village.order([pay(village, MEMBER, SYBIL)] * (OWN * days - done))


def pay_oneself(village: YearVillage, traffic: list[Said], day: int) -> None:
    """Attack: transfer credits back and forth, so that the members have more fees to share."""
    live_honestly(village, traffic, day)
    there = pay(village, MEMBER, SYBIL)
    back = pay(village, SYBIL, MEMBER)
    village.order([there, back] * 20)


def ask_in_vain(village: YearVillage, traffic: list[Said], day: int) -> None:
    """Attack: open tasks with tiny budgets, so that others pay fees for declining to bid."""
    live_honestly(village, traffic, day)
    for _ in range(5):
        village.want(MEMBER, budget=1)


def join_briefly(village: YearVillage, traffic: list[Said], day: int) -> None:
    """Attack: make the second account a member until the treasury is next shared out, so that the
    attacker gets two shares.
    """
    key = village.keys[SYBIL]
    shares = village.fees.shares
    if not village.state.committee.is_member(key):
        village.order([(SYBIL, JoinCommittee(10_000, SUPPORTED))])
    live_honestly(village, traffic, day)
    if village.fees.shares > shares:
        village.order([(SYBIL, LeaveCommittee())])


def choose_the_moment(village: YearVillage, traffic: list[Said], day: int) -> None:
    """Attack: as primary, order one's own operations only right after the treasury was shared."""
    for said in traffic:
        shares = village.fees.shares
        village.order([said], DAY_MS // TRAFFIC)
        if village.fees.shares > shares:
            catch_up(village, day)


ATTACKS: dict[str, Attack] = {
    "pays itself": pay_oneself,
    "asks in vain": ask_in_vain,
    "joins briefly": join_briefly,
    "chooses the moment": choose_the_moment,
}


def try_attack(name: str, days: int) -> FeeAttack:
    gain = _compute_wealth(ATTACKS[name], days) - _compute_wealth(live_honestly, days)
    return FeeAttack(name, days, gain)


def _compute_wealth(attack: Attack, days: int) -> int:
    # Let bonds be released at once, so that the attacker can join again and again.
    village = YearVillage(0, strangers=(SYBIL,), rules=Parameters(unbonding_ms=1))
    others = NAMES[1:]
    for day in range(days):
        traffic = [pay(village, others[i % 3], others[(i + 1) % 3]) for i in range(TRAFFIC)]
        attack(village, traffic, day)
    catch_up(village, days)
    totals = village.state.stake.totals()
    mine = sum(village.fold.compute_wealth(village.keys[name]) for name in (MEMBER, SYBIL))
    return mine + totals["treasury"] // len(NAMES)
