"""How many accounts a node keeps connected, and who gives way to whom."""

import resource
import struct

import pytest
import trio

from devnet.manifest import choose_ports
from node.network.links import accounts, host, link, transport, yamux
from node.network.links.accounts import AccountConnections
from node.network.links.swarm import (
    CONNECTIONS_PER_PEER_MAX,
    PENDING_PER_ADDRESS_MAX,
    STRANGERS_MAX,
)
from node.network.links.transport import PeerAddress
from tests.network.links.linking import address_of, exchange, find_link, make, running
from tests.waiting import until


def _key(number: int) -> bytes:
    return number.to_bytes(32)


def _limit_files(monkeypatch, limit: int) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (limit, limit))


async def test_1024_accounts_stay_and_only_a_bond_displaces_one(monkeypatch, caplog):
    _limit_files(monkeypatch, 4_096)
    bonded = {_key(0), _key(2_000), _key(2_001), _key(2_002)}
    held = AccountConnections[int](lambda _: False, bonded.__contains__)
    assert [held.admit(_key(number), number) for number in range(1_024)] == [[]] * 1_024
    assert held.admit(_key(1_024), 1_024) == [1_024]
    assert "1024 are connected" in caplog.text
    assert held.admit(_key(2_000), 2_000) == [1]
    bonded.add(_key(2))  # a bond counts from when it is there
    assert held.admit(_key(2_001), 2_001) == [3]
    bonded.update(map(_key, range(1_024)))
    assert held.admit(_key(2_002), 2_002) == [2_002]
    held.forget(7)
    assert held.admit(_key(1_024), 1_024) == []
    assert len(held) == 1_024


async def test_an_account_that_dials_again_displaces_only_itself(monkeypatch):
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 8)
    held = AccountConnections[str](lambda _: False, lambda _: False)
    for number in range(8):
        held.admit(_key(number), f"first of {number}")
    assert held.admit(_key(3), "second of 3") == []
    assert held.admit(_key(4), "second of 4") == ["first of 4"]


async def test_an_account_that_became_a_member_frees_its_slot(monkeypatch):
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 1)
    members: set[bytes] = set()
    held = AccountConnections[int](members.__contains__, lambda key: key == _key(2))
    held.admit(_key(1), 1)
    members.add(_key(1))
    assert held.admit(_key(2), 2) == []


@pytest.mark.parametrize(("limit", "room"), [(256, 32), (1_024, 128), (2_048, 1_024)])
def test_accounts_leave_files_for_the_node(monkeypatch, limit, room):
    _limit_files(monkeypatch, limit)
    assert accounts.compute_account_limit() == room


def test_all_others_together_leave_room_for_members():
    others = accounts.ACCOUNTS_MAX * (1 + accounts.SPARES_SHARE) + STRANGERS_MAX
    assert others + transport.PEERS_MAX * CONNECTIONS_PER_PEER_MAX < host.CONNECTIONS_MAX


async def test_a_full_node_refuses_an_account_and_admits_a_bonded_one_and_a_member(monkeypatch):
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 3)
    monkeypatch.setattr("node.network.links.swarm.STRANGERS_PER_ADDRESS_MAX", 1)
    *early, late, bonded, member = (make(number) for number in range(2, 8))
    node = make(1, is_bonded=bonded.public_key.__eq__, is_member=member.public_key.__eq__)
    lost = []
    node.on_link = lambda peer, is_up: is_up or lost.append(peer)
    async with running(node, *early, late, bonded, member):
        for each in early:
            each.set_peers([address_of(node)])
            await exchange(each, node)
        late.set_peers([address_of(node)])
        await until(lambda: find_link(late, node.public_key).last_error)
        member.set_peers([address_of(node)])
        await exchange(member, node)
        assert (lost, find_link(node, late.public_key)) == ([], None)
        bonded.set_peers([address_of(node)])
        await exchange(bonded, node)
        await until(lambda: lost)
        for each in early[1:]:
            await exchange(each, node)
        assert lost == [early[0].public_key]


@pytest.mark.parametrize("is_member", [False, True])
@pytest.mark.parametrize("fault", ["no room", "handshake dropped", "nobody there"])
async def test_only_an_account_that_is_turned_away_waits_longer(monkeypatch, fault, is_member):
    def note(_failures, _away_seconds, is_crowded):
        seen.append(is_crowded)
        return 0.01

    seen: list[bool] = []
    monkeypatch.setattr(link, "compute_retry", note)
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 0)
    if fault == "handshake dropped":
        monkeypatch.setattr(host, "HANDSHAKE_SECONDS_MAX", 1e-9)
    node = make(1)
    monkeypatch.setattr(host, "HANDSHAKE_SECONDS_MAX", 5.0)
    caller = make(2, is_member=lambda _: is_member)
    async with running(node, caller):
        nowhere = PeerAddress(node.public_key, f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}")
        caller.set_peers([nowhere if fault == "nobody there" else address_of(node)])
        await until(lambda: len(seen) >= 5)
    assert any(seen) == (fault != "nobody there" and not is_member)


def test_a_crowded_peer_is_dialled_seldom_and_at_scattered_times():
    waits = sorted(link.compute_retry(20, 0.0, True) for _ in range(1_000))
    assert link.RETRY_SECONDS_MAX < waits[0] < waits[-1] / 3
    assert waits[-1] <= link.RETRY_SLOW_SECONDS_MAX


async def test_a_stranger_that_got_credits_is_not_closed_for_the_next_stranger(monkeypatch):
    monkeypatch.setattr("node.network.links.swarm.STRANGERS_MAX", 1)
    funded: set[bytes] = set()
    node, newcomer, stranger = make(1, allow=funded.__contains__), make(2), make(3)
    async with running(node, newcomer, stranger):
        newcomer.set_peers([address_of(node)])
        await until(lambda: node._host.swarm._strangers)
        connection = node._host.get_connection(newcomer.public_key)
        funded.add(newcomer.public_key)
        stranger.set_peers([address_of(node)])
        await until(lambda: len(node._host.swarm._accounts) == 1)
        await exchange(newcomer, node)
        assert not connection.is_closed


async def test_handshakes_under_way_survive_a_crowd_that_dials_at_once():
    class Spoken:
        has_spoken = True

    swarm = make(1)._host.swarm
    entered = [swarm._register_handshake("one address", Spoken()) for _ in range(1_024)]
    half = PENDING_PER_ADDRESS_MAX // 2
    assert [x for x in entered if not x.scope.cancel_called] == entered[:half] + entered[-half:]


async def test_idle_pings_need_no_turn_but_a_flood_of_them_does():
    node, caller = make(1), make(2)
    async with running(node, caller):
        caller.set_peers([address_of(node)])
        await exchange(caller, node)
        muxed = caller._host.get_connection(node.public_key).muxed_conn
        theirs = node._host.get_connection(caller.public_key).muxed_conn
        await until(lambda: caller.reach._answers)  # it has asked whether it can be dialled
        await until(lambda: len(muxed.streams) == len(theirs.streams) == 4)  # frames and gossip
        await until(lambda: theirs._is_idle)
        node._host.swarm._account_limiter.owe(1_000)  # the accounts' share is used up for an hour
        asked = trio.current_time()
        muxed.ping(asked)
        await until(lambda: muxed.answered_at > asked)
        assert theirs._is_idle
        ping = struct.pack("!BBHII", 0, 2, 1, 0, 0)
        for _ in range(25 * yamux.IDLE_PINGS_BURST_MAX):
            await muxed._write_frame(ping)
        await until(lambda: not theirs._is_idle)


async def test_a_stalled_account_keeps_its_connection_until_it_dials_again(monkeypatch):
    node, caller = make(1), make(2)
    async with running(node, caller):
        caller.set_peers([address_of(node)])
        await exchange(caller, node)
        theirs = node._host.get_connection(caller.public_key).muxed_conn
        await until(lambda: theirs._is_idle and theirs.answered_at)
        ours = caller._host.get_connection(node.public_key).muxed_conn
        monkeypatch.setattr(ours, "reply", lambda *_: None)
        monkeypatch.setattr(ours, "ping", lambda now: setattr(ours, "last_heard", now))
        silence_s = yamux.SILENCE_SECONDS_MAX + 3
        await until(lambda: trio.current_time() - theirs.last_heard > silence_s)
        assert not theirs.is_closed
        await caller._host.dial(node.public_key, address_of(node).multiaddr)
        await until(lambda: theirs.is_closed)
        assert "connected again" in theirs.ended_because
