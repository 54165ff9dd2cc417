"""What hostile accounts can do to the address book, and to the dialling of reachable nodes."""

from collections import Counter

import pytest
import trio

from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from node.machine.clock import read_clock_ms
from node.network.links import address_book
from node.network.links.address_book import AddressBook, RecordWorth
from node.network.links.swarm import DialError
from node.network.peers import dialler
from protocols.network.addresses import AddressRecord, sign_record

NETWORK = bytes(32)
HERE, THERE = "/ip4/192.0.2.1/tcp/1", "/ip4/192.0.2.2/tcp/2"
KEYS = [PrivateKey(bytes([number]) * 32) for number in range(5)]


def sign(key, *addresses, time_ms=None, network=NETWORK):
    return sign_record(key, network, AddressRecord(addresses, True, 0, time_ms or read_clock_ms()))


def list_confirmed(book, after=0):
    return [peer for _, peer, _ in book.list_confirmed(after)]


def test_only_the_signer_changes_its_record_and_only_forwards():
    book, key = AddressBook(NETWORK, lambda _: RecordWorth.ACCOUNT), KEYS[0]
    book.add_record(sign(key, HERE, time_ms=2))
    book.add_record(sign(key, THERE, time_ms=1))
    forged = sign(key, HERE, time_ms=3).replace(HERE.encode(), THERE.encode())
    for data in (forged, sign(key, THERE, network=b"n" * 32)):
        with pytest.raises(InvalidBytes):
            book.add_record(data)
    assert (book.get(key.public).addresses, book.version) == ((HERE,), 1)
    book.add_record(sign(key, THERE, time_ms=3))
    assert (book.get(key.public).addresses, list_confirmed(book, 1)) == ((THERE,), [key.public])


def test_addresses_that_nobody_can_dial_are_left_out():
    book = AddressBook(NETWORK, lambda _: RecordWorth.ACCOUNT)
    bad = ("", "a:1", "/ip4/0.0.0.0/tcp/1", "/ip4/192.0.2.1/tcp/0", "/unix/x", "/p2p-circuit")
    assert book.get(book.add_record(sign(KEYS[0], *bad, HERE))).addresses == (HERE,)


def test_a_record_is_passed_on_once_its_signer_is_an_account():
    standing = {}
    book = AddressBook(NETWORK, lambda peer: standing.get(peer, RecordWorth.UNKNOWN))
    peer = book.add_record(sign(KEYS[0], HERE))
    book.confirm_accounts()
    assert list_confirmed(book) == []
    standing[peer] = RecordWorth.ACCOUNT
    book.confirm_accounts()
    assert list_confirmed(book) == [peer]


def test_a_full_book_gives_up_stale_records_and_those_of_less_worth(monkeypatch):
    monkeypatch.setattr(address_book, "RECORDS_MAX", 2)
    stale, one, other, late, member = KEYS
    book = AddressBook(NETWORK, lambda x: RecordWorth(1 + (x == member.public)))
    book.add_record(sign(stale, HERE, time_ms=1))
    for key in (one, other, late):
        book.add_record(sign(key, HERE))
    assert list_confirmed(book) == [one.public, other.public]
    book.add_record(sign(member, HERE))
    book.add_record(sign(late, HERE))
    assert list_confirmed(book) == [other.public, member.public]


@pytest.mark.parametrize("accounts", [1, 200])
async def test_ever_new_addresses_cause_few_dials(autojump_clock, nursery, accounts):
    dials, seconds = Counter(), 600

    async def connect(peer, _address):
        dials[peer] += 1
        raise DialError("nobody there")

    subject = dialler.Dialler(connect)
    for second in range(seconds):
        await trio.sleep(1)
        named = {bytes([n]): [f"/ip4/192.0.2.1/tcp/{second + 1}"] for n in range(accounts)}
        subject.dial(nursery, named, 8)
    assert len(dials) == accounts
    assert dials.total() <= dialler.DIALS_BURST_MAX + seconds * dialler.DIALS_PER_SECOND_MAX
    assert max(dials.values()) <= 6 + seconds / dialler.PAUSE_SECONDS_MAX
