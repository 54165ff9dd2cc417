"""Transfers that share an operation, on real nodes: each is made once, whatever the others do."""

import hashlib
import signal
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import msgspec
import pytest

import econode
from node.api.idempotency import BEGUN
from node.services.once import Begun
from tests.system.network import wait_until

TOO_MUCH = 10**15


def transfer(network, amount, key):
    payer, payee = network.nodes[:2]
    with econode.connect(payer.home.path) as node:
        return node.transfer(payee.peer_id, amount, key=key)


def count_received(network):
    payer, payee = network.nodes[:2]
    return payer.client.stake(payee.peer_id).accounts[0].free


def pay_while_one_hangs(network, name, amounts):
    """Without a quorum a first transfer hangs, and those of `amounts` wait behind it."""
    payer, paused = network.nodes[0], network.nodes[2:]

    def count_keys(media):
        with closing(sqlite3.connect(payer.home.ledger_path)) as ledger:
            query = "SELECT count(*) FROM answers WHERE key LIKE ? AND media LIKE ?"
            return ledger.execute(query, (f"{name}-%", media)).fetchone()[0]

    with ThreadPoolExecutor(1 + len(amounts)) as pool:
        for node in paused:
            node.process.send_signal(signal.SIGSTOP)
        try:
            first = pool.submit(transfer, network, 1, f"{name}-first")
            wait_until(lambda: count_keys(BEGUN), "the first is signed")
            others = []
            for each in amounts:
                others.append(pool.submit(transfer, network, each, f"{name}-{each}"))
                wait_until(lambda: count_keys("%") == 1 + len(others), "it has arrived")
                payer.client.status()
        finally:
            for node in paused:
                node.process.send_signal(signal.SIGCONT)
    assert first.result()["fact"]["kind"] == "paid"
    return others


def test_they_share_an_operation_and_are_made_once_over_a_crash(own_network):
    payer, before = own_network.nodes[0], count_received(own_network)
    done = [each.result() for each in pay_while_one_hangs(own_network, "a", (20, 300))]
    assert done[0]["operation"] == done[1]["operation"]
    assert [(each["fact"]["kind"], each["fact"]["amount"]) for each in done] == [
        ("paid", 20),
        ("paid", 300),
    ]
    assert count_received(own_network) == before + 321

    position, committee = done[0]["position"], payer.client.committees().committees[0].id
    by_digest = {hashlib.sha256(data).hexdigest(): data for data in payer.read_operations(position)}
    begun = Begun(bytes.fromhex(committee), position - 1, by_digest[done[0]["operation"]], 1)
    payer.kill()
    with closing(sqlite3.connect(payer.home.ledger_path)) as ledger, ledger:
        cut_off = "UPDATE answers SET status = 0, media = ?, body = ? WHERE key = 'a-300'"
        ledger.execute(cut_off, (BEGUN, msgspec.msgpack.encode(begun)))
    payer.start()
    own_network.wait_linked()
    assert [transfer(own_network, each, f"a-{each}") for each in (20, 300)] == done
    assert count_received(own_network) == before + 321


def test_one_that_is_refused_does_not_keep_the_others_from_paying(own_network):
    before = count_received(own_network)
    first, large, last = pay_while_one_hangs(own_network, "b", (20, TOO_MUCH, 300))
    assert [each.result()["fact"]["amount"] for each in (first, last)] == [20, 300]
    with pytest.raises(econode.Refused, match="credits"):
        large.result()
    assert count_received(own_network) == before + 321
