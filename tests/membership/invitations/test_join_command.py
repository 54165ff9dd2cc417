"""econode join: what it says to a line that lets nobody in. No node runs here."""

import subprocess
import sys
import time

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.home.contacts import KeptContact, add_contacts, read_contacts
from node.home.folder import Home
from node.membership.invitations.joined_lines import is_known_line, note_line
from protocols.genesis import Genesis, Member
from protocols.membership.invitation import Contact, Invitation, read_line, write_line
from tests.cli.people import ROOT, make_environment

FOUNDER = PrivateKey(b"f" * 32)
GENESIS = Genesis("village", 1, (Member(compute_peer_id(FOUNDER.public), "", 5, 7),))
NOW_MS = time.time_ns() // 1_000_000


def write(address="/ip4/127.0.0.1/tcp/4710", network=GENESIS, expires_ms=NOW_MS + 3_600_000):
    contacts = (Contact(FOUNDER.public, address),)
    id_ = network.compute_network_id()
    return write_line(Invitation(id_, network.name, contacts, b"s" * 32, 500, expires_ms))


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("hello", "an invitation begins with econode1-"),
        (write()[:-3], "was changed or cut on its way"),
        (write("nowhere"), "'nowhere' is not an address"),
    ],
)
def test_a_line_that_is_no_invitation(person, line, reason):
    assert reason in person.fail("invalid-invitation", "join", line)["detail"]
    assert not person.home.exists()


def test_an_expired_one_says_what_the_clock_says(person):
    done = person.run("join", write(expires_ms=1_000_000_000_000))
    assert done.code == 1
    assert "expired at 2001-09-0" in done.err
    assert "this machine's clock says" in done.err


def test_a_home_of_a_network(person):
    person.do("init")
    person.do("genesis", "new", "hamlet")
    assert "hamlet" in person.fail("other-network", "join", write())["detail"]


def test_a_joined_home_takes_the_addresses_of_an_expired_one(person):
    person.do("init")
    home, moved = Home(person.home), "/ip4/127.0.0.1/tcp/9"
    home.write_genesis(GENESIS)
    home.ledger_path.touch()
    done = person.run("join", write(expires_ms=1), "--member")
    assert done.code == 0
    assert f"{compute_peer_id(FOUNDER.public)}@/ip4/127.0.0.1/tcp/4710" in done.out
    for words in ("no credits were claimed", "options for a new home were ignored", "econode up"):
        assert words in done.err
    with home.lock():  # as a running node holds it
        assert person.do("join", write(moved))["running"]
    assert [x.address for x in read_contacts(home.path)] == [moved, "/ip4/127.0.0.1/tcp/4710"]


def test_an_offer_that_does_not_come_with_the_program(person):
    error = person.fail("unknown-capability", "join", write(), "--offer", "poems")
    assert "built in: file-stats" in error["remedy"]
    assert not person.home.exists()


def test_native_code_is_offered_only_with_its_buyers(person):
    person.fail("buyers-missing", "join", write(), "--offer", "native")
    person.fail("invalid-buyers", "join", write(), "--offer", "native", "--buyers", "bob")
    assert not person.home.exists()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_the_line_comes_from_standard_input(person, encoding):
    done = subprocess.run(
        [sys.executable, "-m", "node.cli", "join", "-", "--home", person.home],
        input=write(expires_ms=1).encode(encoding),
        capture_output=True,
        env=make_environment(),
        cwd=ROOT,
        timeout=60,
    )
    assert done.returncode == 1
    assert b"this invitation expired" in done.stderr


@pytest.mark.parametrize(
    "spoil",
    [
        lambda line: [line[:50], line[50:120], line[120:]],
        lambda line: [f"\u201c{line}\u201d."],
        lambda line: [f"\u2018econode join {line[:70]}\u200b\n{line[70:]}\u2019"],
    ],
)
def test_a_line_is_read_as_mail_programs_leave_it(person, spoil):
    assert "this invitation expired" in person.run("join", *spoil(write(expires_ms=1))).err


def test_the_first_line_stays_known_among_many(tmp_path):
    first, *later = (read_line(write(expires_ms=number)) for number in range(100))
    assert not is_known_line(tmp_path, first)
    for line in (first, *later):
        note_line(tmp_path, line)
    known = [is_known_line(tmp_path, line) for line in (first, later[0], later[-1])]
    assert known == [True, False, True]


def test_a_home_of_an_earlier_release_knows_its_line_by_the_addresses(tmp_path):
    add_contacts(tmp_path, [KeptContact(FOUNDER.public, "/ip4/127.0.0.1/tcp/4710", 1)])
    assert is_known_line(tmp_path, read_line(write()))
    assert not is_known_line(tmp_path, read_line(write("/ip4/127.0.0.1/tcp/9")))
