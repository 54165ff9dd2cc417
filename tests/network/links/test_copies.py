"""Two processes with one key notice each other, and nothing else looks like that."""

import secrets

from identity.keys import PrivateKey
from node.network.links import copies
from protocols.network import copies as tokens
from protocols.network.copies import FIRST_TOKEN, NONCE_BYTES, CopyCheck
from tests.network.links.linking import NETWORK, address_of, make, running
from tests.waiting import until

KEY = PrivateKey(bytes(32))


def carry(*checks, token=FIRST_TOKEN, now_ms=1):
    for check in checks:
        token = check.answer(token, secrets.token_bytes(NONCE_BYTES), now_ms)
    return token


def test_a_restart_another_key_and_replayed_tokens_prove_nothing(monkeypatch):
    monkeypatch.setattr(tokens, "NONCES_MAX", 3)
    former = CopyCheck(KEY, NETWORK)
    present = CopyCheck(KEY, NETWORK)
    stranger = CopyCheck(PrivateKey(b"x" * 32), NETWORK)
    known = [carry(former, former), carry(present, stranger)]
    for _ in range(6):
        known += [carry(present, token=each) for each in reversed(known)]
    assert present.copy_seen_ms is None


def test_a_replayed_proof_does_not_prolong_the_alarm():
    one = CopyCheck(KEY, NETWORK)
    proof = carry(one, CopyCheck(KEY, NETWORK), now_ms=5)
    carry(one, token=proof, now_ms=1_000)
    assert one.copy_seen_ms == 5


async def test_a_common_peer_shows_both_copies_to_each_other(monkeypatch, caplog):
    monkeypatch.setattr(copies, "POLL_SECONDS", 0.1)
    peer, original, copy = (make(number) for number in (1, 2, 2))
    async with running(peer, original, copy):
        for each in (original, copy):
            each.set_peers([address_of(peer)])
        await until(lambda: original.copies.list_alarms() and copy.copies.list_alarms())
        assert not peer.copies.list_alarms()
        assert "a copy of this home" in caplog.text
        monkeypatch.setattr(copies, "ALARM_MS", 0)
        assert not original.copies.list_alarms()


async def test_two_connections_of_one_process_are_no_copy():
    peer = make(1)
    node = make(2)
    async with running(peer, node):
        await node._host.dial(peer.public_key, address_of(peer).multiaddr)
        await peer._host.dial(node.public_key, address_of(node).multiaddr)

        async def is_compared():
            # A connection that the other side has not yet taken up gives no verdict.
            verdicts = [
                await peer.copies._compare(x) for x in peer.copies._list_duplicate_connections()
            ]
            assert True not in verdicts
            return False in verdicts

        await until(is_compared)
        assert not node.copies.list_alarms()
