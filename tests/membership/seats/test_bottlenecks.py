"""`status` names a node without which the others could not connect."""

import pytest

from identity.keys import compute_peer_id
from node.membership.seats.application import SeatApplication
from node.membership.seats.bottlenecks import Paths
from node.membership.seats.gate import SeatGate
from node.membership.seats.views import describe_reliance
from tests.ledger.recovery.group import open_group, until


def make_paths(dialable, **relays):
    return Paths(set(dialable), {peer: set(named) for peer, named in relays.items()})


@pytest.mark.parametrize(
    ("paths", "only_dialable", "only_relays"),
    [
        (make_paths("abcd"), None, ""),
        (make_paths("a", b="a", c="a", d="a"), "a", "a"),
        (make_paths("x", a="x", b="x", c="x", d="x"), "x", "x"),
        (make_paths("ab", c="ab", d="ab"), None, ""),
        (make_paths("ab", c="a", d="a"), None, "a"),
        (make_paths("ab", c="a", d="b"), None, ""),
        (make_paths("abx", c="x", d="x"), None, ""),
        (make_paths("abc", d="a"), None, ""),
    ],
)
def test_the_bottlenecks_of_four_members(paths, only_dialable, only_relays):
    assert paths.find_only_dialable() == only_dialable
    assert paths.list_critical_relays(set("abcd"), 3) == list(only_relays)


def test_a_lone_founder_behind_a_router_needs_a_partner_only_to_meet_others():
    assert make_paths("b", a="b").find_only_dialable() is None
    assert make_paths("b", a="b").list_critical_relays({"a"}, 1) == []
    assert make_paths("b", a="b", c="b").find_only_dialable() == "b"


@pytest.mark.trio
@pytest.mark.timeout(600)
async def test_four_members_depend_on_the_only_one_that_can_be_dialled(tmp_path):
    async with open_group(tmp_path, seats_by_consent=1) as group:
        ann = group.founder
        hidden = [await group.add(name, is_hidden=True) for name in ("bob", "cy", "di")]
        for each in hidden:
            ann.node.services[SeatGate].decide(each.key.public, True)
            await each.node.services[SeatApplication].join(each.place, 10_000)

        def list_seen():
            return {describe_reliance(each.place) for each in (ann, *hidden)}

        def names_ann():
            expected = (compute_peer_id(ann.key.public),), "the only node that can be dialled"
            return {(each.peers, each.reason) for each in list_seen()} == {expected}

        await until(names_ann, "Ann is named")
        assert ann.place.committee.n == 4
        assert "--address" in describe_reliance(ann.place).remedy
        await group.add("eve")
        await until(lambda: not any(each.peers for each in list_seen()), "Eve relays, too")


def test_a_member_that_is_needed_for_its_vote_is_not_called_the_only_relay():
    assert make_paths("bc", d="bc").list_critical_relays(set("bcd"), 3) == []
