"""The honest users in `econode bench floods`: they time their payments and new connections."""

import hashlib
import logging
import threading
import time
from collections.abc import Sequence

import trio

from devnet.bench.overload.misdeeds import AttackedNode
from identity import schema
from identity.keys import PrivateKey
from node.client.client import connect
from node.home.folder import Home
from node.network.links.transport import PeerAddress, Transport
from node.problem import Problem
from protocols.messages import Status

PAYMENTS_PER_SECOND = 10.0
JOIN_SECONDS_MAX = 10.0
JOIN_PAUSE_SECONDS = 0.5


class SteadyPayer:
    """Pays a credit through the API of one node, at a fixed rate, until stopped."""

    def __init__(self, home: Home, to: str) -> None:
        self._home = home
        self._to = to
        self._times_ms: list[float] = []
        self._stopping = threading.Event()
        self.failures: list[str] = []
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def take(self) -> list[float]:
        """Return the latency in milliseconds of each payment since the last call."""
        taken = self._times_ms
        self._times_ms = []
        return taken

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        with connect(self._home) as client:
            while not self._stopping.is_set():
                began = time.monotonic()
                try:
                    client.transfer(self._to, 1)
                except Problem as problem:
                    self.failures.append(str(problem))
                took = time.monotonic() - began
                self._times_ms.append(took * 1000)
                self._stopping.wait(max(0.0, 1 / PAYMENTS_PER_SECOND - took))


def make_newcomer_key(number: int) -> PrivateKey:
    """The key of an honest account that connects for the first time; the genesis funds it."""
    return PrivateKey(hashlib.sha256(b"econode bench newcomer %d" % number).digest())


def join_often(target: AttackedNode, keys: Sequence[PrivateKey], seconds: float) -> list[float]:
    """Connect new accounts one after another, each asking for the target's status.

    Returns the milliseconds until each got a response; JOIN_SECONDS_MAX for one that got none.
    """
    # Silence libp2p's reports of failed dials: the newcomers try again.
    logging.getLogger("libp2p").addHandler(logging.NullHandler())
    return trio.run(_join_often, target, keys, seconds)


async def _join_often(
    target: AttackedNode, keys: Sequence[PrivateKey], seconds: float
) -> list[float]:
    times_ms: list[float] = []
    end = trio.current_time() + seconds
    for key in keys:
        times_ms.append(1000 * await _join(target, key))
        if trio.current_time() + JOIN_PAUSE_SECONDS > end:
            break
        await trio.sleep(JOIN_PAUSE_SECONDS)
    return times_ms


async def _join(target: AttackedNode, key: PrivateKey) -> float:
    transport = Transport(key.seed, [], network_id=target.network)
    question = schema.encode(
        Status(
            committee=target.committee,
            epoch=0,
            view=0,
            active=True,
            stable=0,
            executed=0,
            certified=0,
            waiting=False,
        )
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(transport.run)
        began = trio.current_time()
        transport.set_peers([PeerAddress(target.public_key, target.address)])
        transport.send(target.public_key, question)
        with trio.move_on_after(JOIN_SECONDS_MAX):
            await transport.inbound.receive()
        took = trio.current_time() - began
        nursery.cancel_scope.cancel()
    return took
