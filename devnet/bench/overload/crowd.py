"""Runs the misbehaving peers of `econode bench floods`, together in one separate process.

Each repeats its attack at a fixed rate, and reconnects when it is cut off. The rate bounds how much
of the machine these peers use themselves; that use is printed at the end.

A misdeed is one kind of attack (`misdeeds.py`). A peer is either an account with credits, or a
stranger, whose key the network does not know.
"""

import contextlib
import hashlib
import json
import logging
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import trio

from devnet.bench.overload.misdeeds import (
    MISDEEDS,
    Do,
    HostilePeer,
    Misdeed,
    list_deeds,
    read_target,
)
from identity.keys import PrivateKey
from node.home.folder import Home
from node.network.links.host import Libp2pHost

RECONNECT_SECONDS = 1.0
DEED_SECONDS_MAX = 5.0


def make_account_key(number: int) -> PrivateKey:
    """The key of an account that misbehaves; the benchmark's genesis gives it credits."""
    return PrivateKey(hashlib.sha256(b"econode bench crowd %d" % number).digest())


def _make_stranger_key(number: int) -> PrivateKey:
    return PrivateKey(hashlib.sha256(b"econode bench stranger %d" % number).digest())


class AttackAssignment(NamedTuple):
    """One peer's assignment: the name of its attack, and its key."""

    name: str
    key: PrivateKey
    is_culprit: bool
    """Whether the attacked node must ban this peer. It need not ban a stranger that attacks a
    stream reserved for accounts, because it never reads that stranger's data.
    """


def assign(names: Sequence[str], peers: int) -> list[AttackAssignment]:
    """Assign the attacks to the peers in turn. If both accounts and strangers can make an attack,
    its peers alternate between the two kinds.
    """
    parts = []
    for number in range(peers):
        name = names[number % len(names)]
        turn = number // len(names)
        deed = MISDEEDS[name]
        is_account = deed.accounts and (not deed.strangers or turn % 2 == 0)
        make_key = make_account_key if is_account else _make_stranger_key
        is_culprit = deed.is_fault and is_account == deed.accounts
        parts.append(AttackAssignment(name, make_key(number), is_culprit))
    return parts


class HostileCrowd:
    """Peers that misbehave until cancelled; counts what they did."""

    def __init__(self, home: Home) -> None:
        self._target = read_target(home)
        self._deeds = list_deeds(self._target)
        self.done = 0

    async def run(self, names: Sequence[str], peers: int) -> None:
        async with trio.open_nursery() as nursery:
            for name, key, _ in assign(names, peers):
                nursery.start_soon(self._misbehave, MISDEEDS[name], self._deeds[name], key)

    async def _misbehave(self, deed: Misdeed, do: Do, key: PrivateKey) -> None:
        host = Libp2pHost(key.seed, is_reserved=lambda _: True, on_inbound=lambda _: None)
        async with trio.open_nursery() as nursery:
            await nursery.start(host.run)
            try:
                peer = HostilePeer(self._target, key, host, reads=deed.reads)
                while True:
                    # The target can end a connection or stream in many ways; always reconnect.
                    with contextlib.suppress(Exception):
                        await peer.reconnect()
                        await self._repeat(peer, deed, do)
                    await trio.sleep(RECONNECT_SECONDS)
            finally:
                await host.close()

    async def _repeat(self, peer: HostilePeer, deed: Misdeed, do: Do) -> None:
        due = trio.current_time()
        while True:
            with trio.fail_after(DEED_SECONDS_MAX):
                await do(peer)
            self.done += 1
            due = max(due + 1 / deed.per_second, trio.current_time())
            await trio.sleep_until(due)


async def _run(home: Home, names: Sequence[str], peers: int, seconds: float) -> None:
    crowd = HostileCrowd(home)
    print(flush=True)  # tells the parent that the measurement begins
    before_s = time.process_time()
    with trio.move_on_after(seconds):
        await crowd.run(names, peers)
    cpu_s = time.process_time() - before_s
    print(json.dumps({"per_second": crowd.done / seconds, "cores": cpu_s / seconds}))


def main() -> None:
    """Attack the node that runs in HOME. The arguments are HOME PEERS SECONDS MISDEED..."""
    logging.disable()  # else each disconnection is logged
    path, peers, seconds, *names = sys.argv[1:]
    trio.run(_run, Home(Path(path)), names, int(peers), float(seconds))


if __name__ == "__main__":
    main()
