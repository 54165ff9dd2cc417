"""Randomly draws the machines of one simulated network, and the hours in which each is on."""

import random
from dataclasses import dataclass

from identity.keys import PrivateKey

HOURS = 60 * 24
HOUR_MS = 3_600_000
OWNERS_MIN = 2
OWNERS_MAX = 10
JOINING_HOURS = 14 * 24
LAPTOP_SHARE = 0.5
REACHABLE_SHARE = 0.4
FOUNDER_INVITES_SHARE = 0.6
VOLUNTEER_SHARES = {False: 0.9, True: 0.3}
"""The share of owners that volunteer their machine as a member, by whether it is a laptop."""
OUTAGE_CHANCE, OUTAGE_HOURS_MAX = 1 / 500, 24
"""For machines other than laptops: the chance that an outage begins in an hour, and its longest
duration."""
FATES = {"stays": 80, "restored": 5, "lost": 5, "gone": 5, "leaves": 5}
"""The chance of each fate of a machine, in per cent. A `restored` machine loses its disk and is
back from a backup after two days. A `lost` one loses its disk and has no backup. The other two stop
for good: one that `leaves` gives up its committee membership first, and a `gone` one does not.
"""
RESTORE_HOURS = 48
GREEDY_SHARE = 0.5
GREEDY_MACHINES = (4, 8)


@dataclass(slots=True)
class PlannedMachine:
    """One simulated node, which joins at the hour `joins`. `inviter` is None for the founder."""

    key: bytes
    inviter: PlannedMachine | None
    joins: int
    is_laptop: bool
    is_reachable: bool
    volunteers: bool
    fate: str
    fate_hour: int
    is_on: list[bool]
    """Whether the machine is on, for each hour of the simulation."""
    is_greedy: bool = False
    """Whether the machine's owner tries to take over the committee and the others' credits."""


def draw_machines(seed: int) -> list[PlannedMachine]:
    """Draw a network's machines: the founder first, and each inviter before its invitees."""
    rng = random.Random(seed)
    machines = [_draw_machine(rng, None, 0)]
    count = rng.randint(OWNERS_MIN, OWNERS_MAX)
    for hour in sorted(rng.randrange(1, JOINING_HOURS) for _ in range(count - 1)):
        inviter = machines[0] if rng.random() < FOUNDER_INVITES_SHARE else rng.choice(machines)
        machines.append(_draw_machine(rng, inviter, hour))
    if rng.random() < GREEDY_SHARE:
        first = rng.choice(machines[1:])
        _make_greedy(first)
        for _ in range(rng.randint(*GREEDY_MACHINES)):
            machines.append(_draw_machine(rng, first, rng.randrange(first.joins + 1, HOURS // 2)))
            _make_greedy(machines[-1])
    return machines


def draw_heir(lost: PlannedMachine, seed: int) -> PlannedMachine:
    """Draw the machine, with a new key, that replaces the machine `lost` a day after its loss."""
    rng = random.Random(f"{seed} {lost.key.hex()}")
    heir = _draw_machine(rng, None, lost.fate_hour + 24)
    heir.is_laptop = lost.is_laptop
    heir.is_reachable = lost.is_reachable
    heir.volunteers = False
    heir.fate, heir.is_on = "stays", _draw_hours(rng, heir.joins, lost.is_laptop)
    return heir


def _draw_machine(rng: random.Random, inviter: PlannedMachine | None, joins: int) -> PlannedMachine:
    is_laptop = rng.random() < LAPTOP_SHARE
    (fate,) = rng.choices(list(FATES), list(FATES.values()))
    fate_hour = rng.randrange(min(joins + 1, HOURS - 1), HOURS)
    is_on = _draw_hours(rng, joins, is_laptop)
    if fate != "stays":
        back = min(HOURS, fate_hour + RESTORE_HOURS) if fate == "restored" else HOURS
        is_on[fate_hour:back] = [False] * (back - fate_hour)
    return PlannedMachine(
        key=PrivateKey(rng.randbytes(32)).public,
        inviter=inviter,
        joins=joins,
        is_laptop=is_laptop,
        is_reachable=inviter is None or rng.random() < REACHABLE_SHARE,
        volunteers=inviter is not None and rng.random() < VOLUNTEER_SHARES[is_laptop],
        fate=fate,
        fate_hour=fate_hour,
        is_on=is_on,
    )


def _draw_hours(rng: random.Random, joins: int, is_laptop: bool) -> list[bool]:
    """Draw whether a machine is on in each hour. A laptop is off for 6 to 12 hours each night."""
    if is_laptop:
        breaks = [(day + rng.randint(20, 24), rng.randint(6, 12)) for day in range(0, HOURS, 24)]
    else:
        starts = (hour for hour in range(HOURS) if rng.random() < OUTAGE_CHANCE)
        breaks = [(start, rng.randint(1, OUTAGE_HOURS_MAX)) for start in starts]
    off = {hour for start, length in breaks for hour in range(start, start + length)}
    return [hour >= joins and hour not in off for hour in range(HOURS)]


def _make_greedy(machine: PlannedMachine) -> None:
    machine.is_greedy = True
    machine.is_laptop = False
    machine.volunteers = True
    machine.fate, machine.is_on = "stays", [hour >= machine.joins for hour in range(HOURS)]
