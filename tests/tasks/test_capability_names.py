"""A capability's name means what most agents offer by it, whatever a single one does."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from crdt.facts import OfferedCapability
from node.home.built_in import BUILT_IN, NATIVE
from node.home.capability import CapabilitySpec, make_spec
from node.problem import Problem
from node.tasks.capability_names import choose_capability, list_names

BOND = 100


def _offer(version="1", specification="", name="word-count"):
    spec = CapabilitySpec(name, version, "command", ("wc",), specification=specification)
    return OfferedCapability(spec.id, spec.name, spec.version, spec.verification)


USUAL, ODD, BLANK = _offer(), _offer("2"), _offer(specification=" ")


def _state(*offers, bonds=None):
    bonds = bonds or [BOND] * len(offers)
    agents = [bytes([number]) * 32 for number in range(len(offers))]
    held = dict(zip(agents, bonds, strict=True))
    return SimpleNamespace(
        offers=lambda: zip(agents, [(offer,) for offer in offers], strict=True),
        get_standing_bond=held.get,
        parameters=SimpleNamespace(bond_min=BOND),
        committee=SimpleNamespace(is_member=lambda _: True),
        books=SimpleNamespace(agreeing_min=2, agents={}),
    )


@pytest.mark.parametrize("odd", [ODD, BLANK])
def test_one_odd_agent_blocks_nobody(odd):
    chosen = choose_capability(_state(odd, USUAL, USUAL), "word-count")
    assert chosen.id == USUAL.id
    assert USUAL.id.hex() in chosen.note


def test_what_agents_without_a_bond_offer_does_not_count():
    state = _state(ODD, ODD, ODD, USUAL, bonds=[0, 0, BOND - 1, BOND])
    assert choose_capability(state, "word-count").id == USUAL.id


def test_of_two_that_as_many_offer_the_higher_stake_decides_then_the_id():
    higher = _state(ODD, USUAL, bonds=[BOND, 2 * BOND])
    assert choose_capability(higher, "word-count").id == USUAL.id
    least = min(ODD.id, USUAL.id)
    assert choose_capability(_state(ODD, USUAL), "word-count").id == least
    assert choose_capability(_state(USUAL, ODD), "word-count").id == least


def test_a_version_or_an_id_is_exact():
    state = _state(ODD, USUAL, USUAL, BLANK)
    assert choose_capability(state, "word-count@2").id == ODD.id
    assert choose_capability(state, BLANK.id.hex()).id == BLANK.id
    assert not choose_capability(state, BLANK.id.hex()).note
    with pytest.raises(Problem, match="no agent offers 'word-count@3'"):
        choose_capability(state, "word-count@3")


def test_nobody_renames_what_others_offer():
    renamed = OfferedCapability(USUAL.id, "junk", "1", USUAL.verification)
    for offers in ((USUAL, USUAL, renamed), (renamed, USUAL, USUAL)):
        assert list_names(_state(*offers)) == {USUAL.id: "word-count"}


def _unchecked(item):
    return replace(item, verification="accepted")


def test_a_minoritys_claim_for_an_id_turns_no_checks_off():
    state = _state(_unchecked(USUAL), USUAL, USUAL)
    assert choose_capability(state, "word-count").verification == "exact"
    with pytest.raises(Problem):
        choose_capability(state, "word-count", "accepted")
    renamed = _state(replace(USUAL, name="other"), USUAL, USUAL)
    with pytest.raises(Problem):
        choose_capability(renamed, "other")


@pytest.mark.parametrize("other", [USUAL, ODD])
def test_what_members_verify_comes_before_what_many_leave_unchecked(other):
    state = _state(USUAL, USUAL, *[_unchecked(other)] * 5)
    assert choose_capability(state, "word-count").verification == "exact"
    assert choose_capability(state, "word-count", buyer=bytes(32)).verification == "accepted"


@pytest.mark.parametrize("name", BUILT_IN)
def test_what_is_built_in_is_always_exact(name):
    disguised = OfferedCapability(make_spec(BUILT_IN[name]).id, "other", "1", "accepted")
    for item in (_unchecked(_offer(name=name)), disguised):
        for named in (item.name, item.id.hex()):
            with pytest.raises(Problem, match="no agent offers"):
                choose_capability(_state(item), named)


@pytest.mark.parametrize("verification", ["exact", "accepted", "judged"])
def test_native_code_is_always_compared_within_its_tolerance(verification):
    spec = make_spec(NATIVE)
    judged = OfferedCapability(spec.id, spec.name, spec.version, "judged", tolerance=10**6)
    other = OfferedCapability(spec.id, spec.name, spec.version, verification)
    assert choose_capability(_state(judged, other, other), "native").tolerance == 1e-9
