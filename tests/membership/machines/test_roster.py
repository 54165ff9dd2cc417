"""Which machines belong to an owner, whatever a lost one signs."""

import random
from itertools import permutations

import pytest

from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from protocols.membership.machines.records import (
    MACHINES_MAX,
    MachineAdded,
    MachineRemoved,
    sign_change,
)
from protocols.membership.machines.roster import RECORDS_MAX, MachineGroup, MachineRoster

KEYS = {name: PrivateKey(name.encode() * 32) for name in "abcxyz"}
GROUP = MachineGroup(bytes(32), KEYS["a"].public)


def add(signer, machine, line):
    return sign_change(
        KEYS[signer], GROUP.id, MachineAdded(KEYS[machine].public, bytes([line]) * 16)
    )


def remove(signer, machine, kept):
    change = MachineRemoved(KEYS[machine].public, tuple(KEYS[name].public for name in kept))
    return sign_change(KEYS[signer], GROUP.id, change)


BEGUN = [add("a", "b", 1), add("a", "x", 1)]


def list_after(*records):
    roster = MachineRoster(GROUP, [*BEGUN, *records])
    return "".join(name for name, key in KEYS.items() if key.public in roster.machines)


def test_a_removed_machine_brings_nobody_in_whichever_record_arrives_first():
    forged = [add("x", "y", 2), add("y", "z", 3), add("y", "x", 3), remove("y", "x", "abyz")]
    by_its_line = add("a", "c", 1)
    for order in permutations([remove("b", "x", "ab"), by_its_line, *forged]):
        assert list_after(*order) == "ab"


def test_a_removed_machine_neither_returns_nor_removes_others():
    assert list_after(remove("a", "x", "ab"), remove("x", "a", "bx"), add("b", "x", 2)) == "ab"


def test_the_others_stay_when_the_first_machine_is_removed():
    for order in permutations([remove("x", "a", "bx"), add("b", "c", 2)]):
        assert list_after(*order) == "bcx"


def test_a_machine_that_left_with_its_inviter_can_join_again():
    assert list_after(add("x", "c", 2), remove("a", "x", "ab"), add("a", "c", 3)) == "abc"


def test_records_of_strangers_and_of_other_groups_do_not_count():
    assert list_after(add("y", "y", 2), remove("y", "a", "")) == "abx"
    with pytest.raises(InvalidBytes):
        MachineRoster(MachineGroup(b"1" * 32, GROUP.first), BEGUN)


def test_a_full_roster_still_takes_a_removal():
    changes = (MachineAdded(number.to_bytes(32), bytes(16)) for number in range(RECORDS_MAX))
    roster = MachineRoster(GROUP, [*BEGUN, *(sign_change(KEYS["x"], GROUP.id, x) for x in changes)])
    assert len(roster.machines) == MACHINES_MAX
    roster.apply(remove("a", "x", "ab"))
    assert len(roster.machines) == 2


def test_the_kept_records_give_the_same_roster_after_a_restart():
    dice = random.Random(1)
    for _ in range(50):
        roster = MachineRoster(GROUP, BEGUN)
        for _ in range(30):
            pair = dice.choices(list(KEYS), k=2)
            if dice.random() < 0.8:
                roster.apply(add(*pair, dice.randrange(8)))
            else:
                roster.apply(remove(*pair, dice.sample(list(KEYS), 3)))
        assert vars(MachineRoster(GROUP, roster.records)) == vars(roster)
