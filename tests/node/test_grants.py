"""The file of the tokens, and the sums in it: it outlives a crash, and says what is wrong."""

import hashlib
import sqlite3
import stat
from contextlib import closing

import pytest
import trio

from node.grants import book as grant_book
from node.grants.book import open_book
from node.grants.records import CreditHold
from node.home.folder import Home
from node.maintenance import doctor_tokens
from node.problem import Problem
from node.schemas.tokens import TokenOrder

HOUR_MS = 3_600_000


def make_hold(grant, most, kind="sum", operation=b"o" * 32):
    return CreditHold(
        operation=operation,
        item=0,
        grant=grant.id,
        committee=bytes(16),
        nonce=1,
        position=-1,
        kind=kind,
        subject=b"",
        most=most,
    )


@pytest.fixture
def clock(monkeypatch):
    """Its only value is the time."""
    now = [1_000 * HOUR_MS]
    monkeypatch.setattr(grant_book, "read_clock_ms", lambda: now[0])
    return now


async def test_what_is_put_aside_and_spent_stands_in_the_file(tmp_path, clock):
    path = tmp_path / "grants.sqlite3"
    with open_book(path) as book:
        order = TokenOrder(name="shop", may="trade", limit=100, period="hour")
        secret, grant = await book.make(order)
        for number, most in enumerate((30, 20)):
            book.reserve(grant, most)
            book.hold([make_hold(grant, most, operation=bytes([number]) * 32)])
        book.settle(book.holds[bytes(32)][0], 25)
        await book.flush()
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        with open_book(path) as same:  # as after a crash: nothing was closed
            found = same.find(secret.encode())
            assert (found.spent, found.reserved, found.name) == (25, 20, "shop")
            assert [hold.most for (hold,) in same.holds.values()] == [20]
    assert secret.encode() not in b"".join(each.read_bytes() for each in tmp_path.iterdir())


async def test_a_crowd_at_one_moment_gets_no_more_than_the_limit(tmp_path):
    with open_book(tmp_path / "grants.sqlite3") as book:
        _, grant = await book.make(TokenOrder(name="shop", may="trade", limit=1_000))
        taken, refused, sums = [], [], []

        async def take(number):
            await trio.lowlevel.checkpoint()
            book.reserve(grant, 7)
            book.hold([make_hold(grant, 7, operation=number.to_bytes(32))])
            await book.flush()
            taken.append(number)
            sums.append(grant.spent + grant.reserved)
            if number % 3 == 0:
                book.settle(book.holds[number.to_bytes(32)][0], 5)

        async def ask(number):
            try:
                await take(number)
            except Problem as problem:
                refused.append(problem.type)

        async with trio.open_nursery() as nursery:
            for number in range(1_000):
                nursery.start_soon(ask, number)
        assert len(taken) >= 1_000 // 7
        assert refused == ["limit-reached"] * (1_000 - len(taken))
        assert 1_000 - 7 < max(sums) <= 1_000


async def test_periods_follow_one_another_and_a_clock_put_back_begins_none(tmp_path, clock):
    with open_book(tmp_path / "grants.sqlite3") as book:
        order = TokenOrder(name="shop", may="trade", limit=10, period="hour")
        _, grant = await book.make(order)
        began = clock[0]

        def spend(amount):
            book.reserve(grant, amount)
            book.hold([make_hold(grant, amount)])
            book.settle(book.holds[b"o" * 32][0], amount)

        spend(10)
        clock[0] += 5 * HOUR_MS // 2
        spend(8)
        assert (grant.spent, grant.began_ms) == (8, began + 2 * HOUR_MS)
        clock[0] = began + 2 * HOUR_MS - 1
        with pytest.raises(Problem, match="2 left of 10 per hour"):
            spend(3)
        clock[0] = began  # it was wrong by hours: its periods count from what it says now
        spend(10)
        assert grant.began_ms == began


async def test_what_is_put_aside_counts_in_the_next_period_too(tmp_path, clock):
    with open_book(tmp_path / "grants.sqlite3") as book:
        order = TokenOrder(name="shop", may="trade", limit=10, period="hour")
        _, grant = await book.make(order)
        book.reserve(grant, 6)
        book.hold([make_hold(grant, 6)])
        clock[0] += HOUR_MS
        with pytest.raises(Problem, match="4 left of 10 per hour, 6 are reserved"):
            book.reserve(grant, 5)
        book.settle(book.holds[b"o" * 32][0], 0)
        book.reserve(grant, 10)


async def test_while_the_file_cannot_be_written_nothing_more_is_spent(
    tmp_path, monkeypatch, caplog
):
    with open_book(tmp_path / "grants.sqlite3") as book:
        _, grant = await book.make(TokenOrder(name="shop", may="trade"))
        write = book._store.write

        def fail(changes):
            raise sqlite3.OperationalError("database or disk is full")

        monkeypatch.setattr(book._store, "write", fail)
        book.reserve(grant, 6)
        book.hold([make_hold(grant, 6)])
        for attempt in (book.flush, book.check_writable):
            with pytest.raises(Problem) as caught:
                await attempt()
            assert (caught.value.type, caught.value.status) == ("tokens-not-written", 503)
        monkeypatch.setattr(book._store, "write", write)
        await book.check_writable()
        with open_book(tmp_path / "grants.sqlite3") as same:
            assert same.list()[0].reserved == 6
    assert "tokens cannot be written" in caplog.text


def test_a_file_of_a_newer_release_and_a_damaged_one_are_refused(tmp_path):
    path = tmp_path / "grants.sqlite3"
    with open_book(path):
        pass
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("PRAGMA user_version = 2")
    db.close()
    with pytest.raises(Problem, match="a newer release wrote it"), open_book(path):
        pass
    path.write_bytes(b"no database" * 100)
    with pytest.raises(Problem) as caught, open_book(path):
        pass
    assert caught.value.where == str(path)
    assert "move the file away" in caught.value.remedy


async def test_a_token_for_models_is_kept_in_a_form_that_earlier_releases_refuse(tmp_path):
    path = tmp_path / "grants.sqlite3"
    with open_book(path) as book:
        secret, _ = await book.make(TokenOrder(name="chat", may="models"))
    with open_book(path) as book:
        assert book.find(secret.encode()).may == "models"
    with closing(sqlite3.connect(path)) as database:
        may, digest = database.execute("SELECT may, digest FROM grants").fetchone()
    assert may == "read"
    assert digest != hashlib.sha256(secret.encode()).digest()


async def test_doctor_names_the_valid_tokens_that_run_code(tmp_path, monkeypatch):
    home = Home(tmp_path)
    assert [finding.level for finding in doctor_tokens.check_tokens(home)] == ["ok"]
    with open_book(home.grants_path) as book:
        for may in ("models", "read", "trade", "operate"):
            await book.make(TokenOrder(name=may, may=may))
        await book.make(TokenOrder(name="revoked", may="trade"))
        await book.revoke("revoked")
        _, expired = await book.make(TokenOrder(name="expired", may="trade", duration_ms=HOUR_MS))
    monkeypatch.setattr(doctor_tokens, "read_clock_ms", lambda: expired.expires_ms)
    (finding,) = doctor_tokens.check_tokens(home)
    assert finding.level == "warn"
    assert finding.message.endswith(": operate, trade")
