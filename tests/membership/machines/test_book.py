"""The owner repairs a machine that a thief has reached first. The thief has x; b was misled."""

from types import SimpleNamespace

import pytest

from identity.keys import compute_peer_id
from node.home.folder import Home
from node.membership.machines.book import MachineBook
from node.membership.machines.exchange import MachineExchange
from node.membership.machines.file import JoiningTerms, end_joining
from node.membership.machines.joining import Joining
from node.problem import Problem
from node.service_set import ServiceSet
from protocols.membership.machines.messages import MachinesRecords
from protocols.membership.machines.roster import MachineRoster
from tests.membership.machines.test_roster import GROUP, KEYS, add, remove

A, B, C, X = (KEYS[name].public for name in "abcx")
BEGUN = [add("a", "x", 1), add("x", "b", 2), add("x", "c", 2)]


@pytest.fixture
def book(tmp_path):
    (tmp_path / "config.toml").touch()
    node = SimpleNamespace(
        key=KEYS["b"],
        home=Home(tmp_path),
        services=ServiceSet(),
        transport=SimpleNamespace(list_connected=dict, open_side=lambda *_: None),
        main=SimpleNamespace(committee=SimpleNamespace(is_member=lambda _: False)),
    )
    book = MachineBook(node)
    book.adopt(MachineRoster(GROUP, BEGUN))
    return book


def doubts(book, machine):
    return f"--reinstate {compute_peer_id(machine)}" in str(book.list_warnings())


THEFTS = {
    "removes the owner": [remove("x", "c", "abx")],
    "removes all": [remove("x", "c", ""), remove("x", "a", ""), remove("x", "b", "")],
    "adds a key later": [remove("x", "c", "abx"), add("x", "y", 3), remove("y", "a", "bxy")],
    "acts by another key": [add("x", "y", 3), add("x", "z", 3), remove("y", "c", "abxyz")],
    "drops the owner": [add("x", "y", 3), remove("x", "x", "aby")],
    "takes turns": [add("x", "y", 3), remove("x", "c", "abxy"), remove("y", "a", "bxy")],
    "leaves a key behind": [add("x", "y", 3), remove("x", "c", "abxy"), remove("y", "x", "aby")],
}


@pytest.mark.parametrize("theft", THEFTS)
async def test_one_command_restores_the_owners_roster_for_good(book, theft):
    owners = MachineRoster(GROUP, [*BEGUN, remove("c", "x", "abc")])
    book.merge(THEFTS[theft])
    book.note_rival(C, owners)
    assert doubts(book, C)
    book.reinstate(C)
    await book.load()
    book.merge(THEFTS[theft])
    assert (book.others, doubts(book, C)) == ({A, C}, False)
    assert MachineRoster(GROUP, [*owners.records, *book.roster.records]).machines.keys() == {
        A,
        B,
        C,
    }


def test_removing_the_lost_machine_first_drops_the_owner_nowhere(book):
    book.merge([remove("x", "c", "abx")])
    assert not doubts(book, C)
    book.remove(X)
    assert (
        C in MachineRoster(GROUP, [*BEGUN, remove("c", "x", "abc"), *book.roster.records]).machines
    )
    assert doubts(book, C)
    book.reinstate(C)
    assert book.others == {A, C}


def test_a_machine_reinstates_itself_and_earlier_removals_stand(book):
    book.merge([remove("x", "a", "bcx"), remove("x", "b", "cx")])
    assert doubts(book, B)
    book.reinstate(B)
    assert (book.others, book.roster.removed) == ({C}, {A, X})


def test_a_thiefs_objection_changes_nothing_and_can_be_dismissed(book):
    book.merge([remove("c", "x", "abc")])
    book.note_rival(X, MachineRoster(GROUP, [*BEGUN, remove("x", "c", "abx")]))
    assert (book.others, doubts(book, X)) == ({A, C}, True)
    book.remove(X)
    assert not doubts(book, X)


def test_a_removal_that_was_made_here_is_final(book):
    book.remove(X)
    with pytest.raises(Problem, match="removed it here"):
        book.reinstate(X)


async def test_a_restore_ends_the_open_lines(book, tmp_path):
    book.change(invitations={"00": JoiningTerms(8, 1 << 60)})
    end_joining(Home(tmp_path))
    await book.load()
    assert book.stored.invitations == {"00": JoiningTerms(8, 0)}


async def test_a_restored_home_adds_machines_only_after_the_owners_removals(book):
    node = book._node
    node.services = {MachineBook: book}
    node.services[Joining] = Joining(node)
    exchange = MachineExchange(node)
    node.home.unconfirmed_path.touch()
    for peer, record in {X: add("x", "y", 3), C: add("c", "z", 4)}.items():
        await exchange._handle_records(peer, MachinesRecords(GROUP.id, (*BEGUN, record)))
    book.remove(X)
    assert book.others == {A, C}
    node.home.unconfirmed_path.unlink()
    await exchange._apply_withheld()
    assert book.others == {A, C, KEYS["z"].public}
