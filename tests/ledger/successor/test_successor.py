"""Successor networks: the inherited state, the checks by owners who follow, and moving a home."""

import os
from itertools import count

import pytest
from msgspec.structs import replace

from devnet.vectors.scenarios.successors import make_predecessor
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.extras.hooks.store import HookStore
from node.home.config_edits import set_key
from node.home.config_file import load_config
from node.home.folder import Home
from node.ledger.successor import commands, offers, switch
from node.maintenance.backup_file import DATABASES, SMALL_PARTS
from node.problem import Problem
from protocols.calls.accounts import PURPOSE, CallAccount, apply_payments
from protocols.calls.rates import MICRO
from protocols.calls.tabs import Total, verify_total
from protocols.genesis import InvalidGenesis, dump_genesis, parse_genesis
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.operation import Transfer, Unbond
from protocols.ledger.successor.debts import carry_debts
from protocols.ledger.successor.founding import InvalidSuccessor, count_holdings
from protocols.ledger.successor.proof import encode_offer, judge_history, replay_proof, verify_offer
from tests.fuzz.successors import found, prove


@pytest.fixture
def village():
    return make_predecessor()


@pytest.mark.parametrize("founder", ["m1", "alice"])
def test_no_credit_or_cell_is_lost_in_two_successions(village, founder):
    village.act(("m3", Unbond(500)))
    first = village.genesis
    before = village.chain.state.books
    assert before.tasks
    assert before.tabs
    for _ in range(2):
        village.begin(found(village, founder))
        books = village.chain.state.books
        assert dict(count_holdings(books)) == dict(count_holdings(before))
        assert books.stake.get_total("minted") == books.supply == first.compute_supply()
        assert books.stake.get_total("escrow") == 0
        assert books.get_standing_bond(village.keys["m3"].public) == 19_500
        assert list(books.cells) == list(before.cells)
        assert village.genesis.compute_origin() == first.compute_network_id()
        assert books.committee.network != first.compute_network_id()


@pytest.mark.parametrize("start", [0, 2])
def test_a_follower_finds_every_change_by_the_founder(village, start):
    honest = found(village)
    proof = prove(village, start)
    verify_offer(honest, proof, village.genesis, village.time_ms)
    richer = replace(honest.members[0], free=honest.members[0].free + 1)
    for changed, named in (
        (replace(honest, members=(richer,)), richer.peer),
        (replace(honest, accounts=()), "free credits"),
        (replace(honest, parameters=replace(honest.parameters, operation_fee=9)), "parameters"),
        (replace(honest, predecessor=replace(honest.predecessor, bonds=())), "predecessor"),
        (village.genesis, "got none"),
    ):
        with pytest.raises(InvalidSuccessor, match=named):
            verify_offer(changed, proof, village.genesis, village.time_ms)
    with pytest.raises(InvalidBytes):
        verify_offer(honest, prove(village, start, signers=2), village.genesis, village.time_ms)


def test_a_follower_notices_an_older_or_another_history(village):
    other = make_predecessor()
    other.act(("alice", Transfer(other.keys["bob"].public, 5)))
    village.act()

    def judge(own, offered):
        return judge_history(*(replay_proof(each, village.genesis) for each in (own, offered)))

    assert judge(prove(village, end=1), prove(village, 2)) == "agrees"
    assert judge(prove(village), prove(village, end=3)) == "agrees"
    assert judge(prove(other), prove(village, end=3)) == "outdated"
    assert judge(prove(other), prove(village)) == "conflicts"


def test_a_flawed_predecessor_is_no_genesis(village):
    honest = found(village)
    former = honest.predecessor
    flaws = (
        {"cells": former.cells * 2},
        {"writers": former.writers * 2},
        {"cell_revision": 0},
        {"cells": (replace(former.cells[0], name="prepaid/x"),)},
        {"cells": (replace(former.cells[0], holder=bytes(32)),)},
    )
    flawed = [replace(honest, predecessor=replace(former, **each)) for each in flaws]
    for genesis in (*flawed, replace(honest, semantics=7)):
        with pytest.raises(InvalidGenesis, match="predecessor"):
            parse_genesis(dump_genesis(genesis))


def test_unclaimed_earnings_become_a_debt(village):
    books = village.chain.state.books
    (tab,) = books.tabs
    committee = found(village).make_committee()
    owed = [CallAccount(tab.buyer, tab.seller, b"former", 5 * MICRO)]
    totals = [(tab.buyer, Total(tab.seller, tab.number, 3, 70 * MICRO))]
    (bought,) = carry_debts(books, owed, totals, village.keys["alice"], committee)
    (sold,) = carry_debts(books, owed, totals, village.keys["m2"], committee)
    assert bought.owed == sold.owed == 75 * MICRO
    assert verify_total(bought.statement, committee.network, committee.id)[1].amount == bought.owed


def test_a_payment_that_the_successor_lacks_is_owed_again(village):
    later = make_predecessor()
    key = later.keys["alice"]
    seller = later.keys["m2"].public
    later.act(("alice", Prepay(seller, PURPOSE, 5)))
    paid = apply_payments(CallAccount(key.public, seller, b"", 5 * MICRO), later.chain.state.books)
    assert not paid.owed
    committee = found(village).make_committee()
    for source, owed in ((village, 5 * MICRO), (later, 0)):
        assert carry_debts(source.chain.state.books, [paid], [], key, committee)[0].owed == owed


def test_a_genesis_may_be_old_but_not_from_the_future(village):
    year_ms = 365 * 86_400_000
    verify_offer(found(village), prove(village), village.genesis, village.time_ms + year_ms)
    with pytest.raises(InvalidSuccessor, match="clock"):
        verify_offer(found(village), prove(village), village.genesis, village.time_ms - year_ms)


def test_a_move_keeps_the_rights_of_peers_and_names_lifted_bans(village, tmp_path, capsys):
    books = village.chain.state.books
    books.agents[village.keys["m3"].public].banned = True
    home = Home(tmp_path / "home")
    home.make_folder()
    home.write_key(village.keys["m1"], None)
    home.write_genesis(village.genesis)
    home.config_path.touch()
    for right, name in (("trusted", "m2"), ("free", "alice"), ("blocked_with_invited", "bob")):
        set_key(home.config_path, "sharing", right, [compute_peer_id(village.keys[name].public)])
    (home.path / "inviters.json").touch()
    before = load_config(home.config_path).sharing
    commands._confirm_and_switch(
        home, offers.CheckedSuccessor(b"", found(village), books, None, {}), True
    )
    assert load_config(home.config_path).sharing == before
    assert (home.path / "inviters.json").exists()
    assert compute_peer_id(village.keys["m3"].public) in capsys.readouterr().err


def test_the_kept_files_exist():
    assert set(switch.KEPT_FILES) <= {*SMALL_PARTS, *DATABASES}


class Crash(BaseException):
    pass


def test_a_crash_at_any_rename_loses_nothing(village, tmp_path, monkeypatch):
    genesis = found(village)
    key = village.keys["m1"]
    offer = offers.CheckedSuccessor(
        encode_offer(genesis, prove(village)), genesis, village.chain.state.books, None, {}
    )
    moved = ("votes.sqlite3", "ledger.sqlite3", "ledger.sqlite3-wal", "call-totals")
    monkeypatch.setattr(os, "fsync", lambda _: None)
    for last in count():
        home = Home(tmp_path / str(last))
        home.make_folder()
        home.write_key(key, None)
        home.write_genesis(village.genesis)
        home.config_path.touch()
        HookStore(home.hooks_path).close()
        for name in (*moved, "memory.sqlite3"):
            (home.path / name).write_text(name)
        if not crashes(home, offer, key, last):
            break
        if home.switch_path.exists():
            with pytest.raises(Problem, match="interrupted"):
                home.load_genesis()
        else:
            assert home.load_genesis() == village.genesis
            assert all((home.path / name).exists() for name in moved)
            switch.begin(home, offer, key)
        switch.finish(home)
        archive = Home(switch.find_archive(home, genesis))
        assert home.load_genesis() == genesis
        assert not home.has_history()
        assert (home.path / "memory.sqlite3").exists()
        assert archive.load_genesis() == village.genesis
        assert all((archive.path / name).read_text() == name for name in moved)
    assert last > 12


def crashes(home, offer, key, last):
    steps = count()

    def interrupt(function):
        def call(*arguments):
            if next(steps) == last:
                raise Crash
            function(*arguments)

        return call

    with pytest.MonkeyPatch.context() as patch:
        for name in ("rename", "replace", "rmdir"):
            patch.setattr(os, name, interrupt(getattr(os, name)))
        try:
            switch.begin(home, offer, key)
            switch.finish(home)
        except Crash:
            return True
    return False
