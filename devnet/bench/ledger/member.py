"""One member of a benchmarked committee: the real node of a home, with a load generator, controlled
through standard input.

The load is a number of concurrent loops. Each submits a transfer through an `Account`, waits until
this node has executed it, and repeats. They share several accounts, because the committee limits
how many operations one account may have pending.
"""

import hashlib
import logging
import os
import sys
import time
from collections import deque
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Literal

import msgspec
import trio

from crdt.facts import Fact, Paid, PaidAll
from devnet.bench.ledger.member_protocol import (
    EVENTS_MAX,
    Command,
    Event,
    LoadOrder,
    Meet,
    MemberReading,
    MemberReady,
)
from identity.keys import PrivateKey, compute_peer_id
from identity.schema import U63_MAX
from node.home.config import Config, NetworkConfig
from node.home.folder import Home
from node.machine.memory import read_rss_bytes
from node.node import RunningNode, open_node
from node.pbft.account import Account
from node.pbft.payer import TransferBatcher
from protocols.ledger.operations.operation import AnyBody, Transfer
from protocols.ledger.operations.payments import PayAll, Payment
from protocols.pbft.submitter import Submitter
from protocols.step import BatchToStore, Certified, Transferred

ACCOUNT_OUTSTANDING_MAX = 32
"""The most pending operations of one account.

It is half of what a member accepts beyond the account's last executed operation, because the
receiving members may lag behind this one.
"""
BATCHES_ONLY = "batches-only"
COMMAND_BYTES_MAX = 1 << 20


def make_client_key(number: int) -> PrivateKey:
    """The key of the load's account `number`; the benchmark's genesis funds these accounts."""
    return PrivateKey(hashlib.sha256(b"econode bench client %d" % number).digest())


class Generator:
    """Keeps operations pending, and counts the executed ones as a listener of the consensus
    driver."""

    def __init__(self, node: RunningNode, nursery: trio.Nursery) -> None:
        self._node = node
        self._nursery = nursery
        self._accounts: list[tuple[Account, TransferBatcher]] = []
        self._together = False
        self._scope: trio.CancelScope | None = None
        self._ended = trio.Event()
        self._body = _make_body(node.key.public, 1)
        self.latencies_ms: list[float] = []
        self.batches = self.operations = self.transfers = 0
        node.driver.add_listener(node.main.id, self)

    def on_executed(self, executed: BatchToStore) -> None:
        self.batches += 1
        self.operations += sum(map(_count_payments, executed.facts))

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: certificates are not counted."""

    def on_transferred(self, transferred: Transferred) -> None:
        self.transfers += 1

    async def set_load(self, outstanding: int, bundle: int = 1, together: bool = False) -> None:
        """Replace the current load, after waiting until its pending operations are executed."""
        if self._scope is not None:
            self._scope.cancel()
            await self._ended.wait()
        if outstanding:
            self._scope = trio.CancelScope()
            self._ended = trio.Event()
            self._body = _make_body(self._node.key.public, bundle)
            self._together = together
            self._nursery.start_soon(self._run, outstanding, self._scope, self._ended)
        else:
            self._scope = None

    async def _run(self, outstanding: int, scope: trio.CancelScope, ended: trio.Event) -> None:
        needed = -(-outstanding // ACCOUNT_OUTSTANDING_MAX)
        while len(self._accounts) < needed:
            self._add_account()
        async with trio.open_nursery() as nursery:
            for number in range(outstanding):
                nursery.start_soon(self._repeat, *self._accounts[number % needed], scope)
        ended.set()

    async def _repeat(
        self, account: Account, payer: TransferBatcher, scope: trio.CancelScope
    ) -> None:
        """Submit one operation after another until `scope` is cancelled; the last is still
        awaited.
        """
        while not scope.cancel_called:
            began = time.perf_counter()
            if self._together and isinstance(self._body, Transfer):
                ordered = await payer.pay(self._body)
            else:
                ordered = await account.submit(self._body)
            await ordered.wait()
            self.latencies_ms.append((time.perf_counter() - began) * 1000)

    def _add_account(self) -> None:
        node = self._node
        key = make_client_key(len(self._accounts))
        main = node.main
        next_nonce = main.chain.get_next_nonce(key.public)
        account = Account(node.driver, main.seat, Submitter(main.committee, key, next_nonce))
        node.driver.add_listener(main.id, account)
        self._nursery.start_soon(account.run)
        payer = TransferBatcher(account)
        self._nursery.start_soon(payer.run)
        self._accounts.append((account, payer))


def _make_body(to: bytes, bundle: int) -> AnyBody:
    if bundle == 1:
        return Transfer(to, 1)
    return PayAll((Payment(to, 1),) * bundle)


def _count_payments(fact: Fact) -> int:
    if type(fact) is PaidAll:
        return sum(move.target_bucket == "free" for move in fact.moves)
    return type(fact) is Paid


class MemberWatcher:
    """Records lost connections, view changes, and the longest time without an executed
    operation."""

    def __init__(self, node: RunningNode) -> None:
        self._events: deque[Event] = deque(maxlen=EVENTS_MAX)
        self._last_s = time.monotonic()
        self._gap_s = (self._last_s, self._last_s)
        tell_driver = node.transport.on_link

        def on_link(peer: bytes, is_up: bool) -> None:
            if not is_up:
                self._events.append(Event("link_lost", time.monotonic(), compute_peer_id(peer)))
            tell_driver(peer, is_up)

        node.transport.on_link = on_link
        node.driver.add_view_watcher(node.main.id, self._on_view)
        node.driver.add_listener(node.main.id, self)

    def _on_view(self, view: int, is_active: bool) -> None:
        name: Literal["view_left", "view_begun"] = "view_begun" if is_active else "view_left"
        self._events.append(Event(name, time.monotonic(), str(view)))

    def on_executed(self, executed: BatchToStore) -> None:
        if executed.operations:
            now_s = time.monotonic()
            if now_s - self._last_s > self._gap_s[1] - self._gap_s[0]:
                self._gap_s = (self._last_s, now_s)
            self._last_s = now_s

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: certificates are not recorded."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Do nothing: loaded snapshots are not recorded."""

    def take(self) -> tuple[tuple[float, float], tuple[Event, ...]]:
        """Return the longest gap (its start and end) and the events since the last call."""
        taken = self._gap_s, tuple(self._events)
        self._gap_s = (self._last_s, self._last_s)
        self._events.clear()
        return taken


def read(node: RunningNode, generator: Generator, watcher: MemberWatcher) -> MemberReading:
    """The current reading of this process."""
    links = node.transport.links()
    gap_s, events = watcher.take()
    latencies = sorted(generator.latencies_ms)
    generator.latencies_ms = []
    return MemberReading(
        at_s=time.monotonic(),
        cpu_s=time.process_time(),
        rss_bytes=read_rss_bytes(),
        frames_out=sum(link.frames_out for link in links),
        bytes_out=sum(link.bytes_out for link in links),
        drops=sum(link.drops for link in links),
        faults=node.transport.faults.total,
        batches=generator.batches,
        operations=generator.operations,
        connected=sum(link.connected for link in links),
        view=node.main.seat.core.view,
        position=node.main.seat.core.executed,
        head=node.main.chain.get_head().hex(),
        longest_gap_s=gap_s,
        queues=count_queues(node),
        events=events,
        transfers=generator.transfers,
        latencies_ms=tuple(latencies),
    )


def count_queues(node: RunningNode) -> dict[str, int]:
    """The length of each of the node's queues, by name. `slots` are kept until a checkpoint."""
    core = node.main.seat.core
    return {
        "operations": len(core.pool),
        "slots": len(core.slots),
        "inbound_frames": len(node.transport.inbound),
        "outbound_bytes": sum(link.queued_bytes for link in node.transport.links()),
    }


async def _run(path: Path, *, batches_only: bool) -> None:
    home = Home(path)
    config = Config(network=NetworkConfig(listen=("/ip4/127.0.0.1/tcp/0",)))
    async with (
        open_node(home, config, home.load_key(), home.load_genesis()) as node,
        trio.open_nursery() as nursery,
    ):
        if batches_only:
            node.main.seat.catch_up.transfer_batches_min = U63_MAX
        generator = Generator(node, nursery)
        watcher = MemberWatcher(node)
        address = node.transport.listen_addresses()[0]
        _say(MemberReady(compute_peer_id(node.key.public), address))
        async for line in _read_lines():
            command = msgspec.json.decode(line, type=Command)
            match command:
                case Meet():
                    # Put the addresses into the settings. If they were only given to the transport,
                    # the node's next update of its peers would replace them.
                    node.config.network.peers.update(command.addresses)
                    node.update_peers()
                case LoadOrder():
                    await generator.set_load(command.outstanding, command.bundle, command.together)
            _say(read(node, generator, watcher))
        nursery.cancel_scope.cancel()


async def _read_lines() -> AsyncIterator[bytes]:
    buffer = bytearray()
    async with trio.lowlevel.FdStream(os.dup(0)) as stream:
        async for chunk in stream:
            buffer += chunk
            if len(buffer) > COMMAND_BYTES_MAX:
                raise ValueError("a command is too long")
            *lines, rest = bytes(buffer).split(b"\n")
            buffer = bytearray(rest)
            for line in lines:
                yield line


def _say(message: msgspec.Struct) -> None:
    sys.stdout.write(msgspec.json.encode(message).decode() + "\n")
    sys.stdout.flush()


def main() -> None:
    """Run the member whose home is named on the command line, until standard input ends.

    With the further argument BATCHES_ONLY it catches up only by fetching batches, never a snapshot,
    however far behind it is.
    """
    logging.basicConfig(level=logging.WARNING)
    trio.run(partial(_run, Path(sys.argv[1]), batches_only=BATCHES_ONLY in sys.argv[2:]))


if __name__ == "__main__":
    main()
