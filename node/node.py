"""Assembles a node: ledger, vote log, connections, blobs, executor, and per-committee state.

A node has a `Place` (its log, consensus state and account) in each of its committees. At the start
the ledger is replayed, the consensus state is restored from the vote log, and then the connections
open. Stopping is the reverse; a node that is killed instead loses nothing.
"""

import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import ExitStack, asynccontextmanager
from typing import Any

import trio

from crdt.exchange import AntiEntropyMessage
from identity import schema
from identity.keys import PrivateKey, compute_peer_id
from node.agents.capabilities import list_capabilities
from node.agents.work.executor import CapabilityExecutor, read_limits
from node.agents.work.limits import count_workers
from node.committee_services import CommitteeServices
from node.feature import load_features
from node.grants.book import GrantBook, open_book
from node.grants.settler import Settler
from node.home.capability import pair_judges
from node.home.config import Config
from node.home.folder import SCRATCH_NAME, Home
from node.ledger.audit.pruner import HOUR_MS, Pruner
from node.ledger.ledger import Ledger
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.clock import list_shifts
from node.machine.disk_words import check_writable
from node.machine.memory import keep_releasing
from node.machine.write_ahead import reserve_log
from node.monitoring.absences import Absences
from node.monitoring.disk import DiskWatch
from node.monitoring.evidence import Docket
from node.monitoring.metrics import Telemetry
from node.monitoring.span_settings import open_sender
from node.monitoring.spans import RunTracer, TaskSpans
from node.monitoring.versions import list_outdated
from node.network.replication.blob_store import BlobError, StoreFull
from node.opener import Opener
from node.pbft.vote_log import VoteLog, mark_restored
from node.place import NodeContext
from node.problem import Problem
from protocols.genesis import Genesis
from protocols.ledger.briefs.messages import Subscribed, TellLight
from protocols.ledger.evidence import TellEvidence
from protocols.messages import GiveReceipt, WantReceipt
from protocols.network.blob_messages import BlobChunk, BlobHave, BlobMissing, BlobOffer, BlobWant
from protocols.router import AnyHop

logger = logging.getLogger("econode.node")

PEERS_SECONDS = 5.0
"""Time between two updates of the peers to dial and their addresses."""


def _add_tracing(node: NodeContext) -> None:
    sender = open_sender(compute_peer_id(node.key.public))
    if sender is None:
        node.services.share(RunTracer(lambda *_: None))
    else:
        spans = node.services.add(TaskSpans(node, sender.send))
        node.services.share(RunTracer(spans.tell_run))
        node.services.runs.append(sender.run)


_CORE_SERVICES: tuple[Callable[[NodeContext], object], ...] = (
    lambda node: DiskWatch(node.home.path),
    lambda node: Telemetry(node, node.services[DiskWatch]),
    Docket,
    lambda node: Settler(node, node.services[GrantBook]),
    _add_tracing,
    Pruner,
    Absences,
)


class RunningNode(NodeContext):
    """A running node: the core's services, and those of each feature."""

    def __init__(
        self,
        home: Home,
        config: Config,
        key: PrivateKey,
        genesis: Genesis,
        ledger: Ledger,
        vote_log: VoteLog,
        grants: GrantBook,
        *stores: object,
    ) -> None:
        super().__init__(home, config, key, genesis, ledger, vote_log, _make_executor(home, config))
        self.driver.set_other(self)
        services = self.services
        for store in (grants, *stores):
            services.share(store)
        services.build(_CORE_SERVICES, self)
        self._message_handlers: list[tuple[type, Any]] = []
        for feature in load_features():
            services.build(feature.per_node, self, is_idle=feature.is_idle_on(self))
            if not feature.is_idle_on(self):
                self._message_handlers += [
                    (kind, services[handler]) for kind, handler in feature.messages.items()
                ]
        self._opener = Opener(self, CommitteeServices, services.listeners, services[Docket])
        self.logs.is_copy_running = self.transport.copies.is_copy_running
        services.alarms += (
            self.transport.copies.list_alarms,
            self.logs.list_alarms,
            self.ledger.troubles.list_alarms,
            lambda: list_outdated(self.places.values()),
            list_shifts,
            self.blobs.store.store.spare.list_alarms,
        )

    @property
    def staff(self) -> Mapping[bytes, CommitteeServices]:
        """The services in each committee, by its id."""
        return self._opener.staff

    async def start(self) -> None:
        """Load the stored state of all committees and services.

        Raises EconodeError or LedgerError.
        """
        for load in self.services.early_loads:
            await load()
        await self._opener.open_all()
        await self.logs.load()
        await self.services.load()
        await self._store_genesis()

    async def _store_genesis(self) -> None:
        """Store the genesis as a blob: joining nodes fetch it by its digest, the network id.

        Call this after all services have pinned their blobs, because storing may evict others.
        """
        try:
            await self.blobs.store.put(schema.encode(self.genesis), pin=True)
        except (BlobError, StoreFull) as error:
            logger.warning(
                "joining nodes cannot download the network's genesis file from this node, which"
                " could not store it: %s",
                error,
                extra=about("genesis_not_stored"),
            )

    async def run(self) -> None:
        """Take part until cancelled. Raises VoteLogError, LedgerError or Diverged."""
        async with self.ledger.troubles.open_supervised_nursery() as parts:
            parts.start_vital(self.blobs.run)
            parts.start_vital(self.driver.run)
            parts.start_vital(self.logs.run)
            parts.start_vital(self._opener.run)
            self.services.start(parts)
            parts.start_soon(self._refresh_peers)
            parts.start_soon(keep_releasing)
            self.driver.idle_polls.announce()
            if self.config.network.multicast:
                parts.start_soon(self.neighbours.run)

    async def withdraw(self) -> None:
        """Before the node stops: let each service hand over its work, within a bounded time."""
        for place in list(self.places.values()):
            await place.services.leave()
        await self.services.leave()

    def handle(self, peer: bytes, message: AnyHop) -> None:
        """Handle peer messages that are not about consensus. Raises InvalidBytes."""
        match message:
            case BlobOffer() | BlobWant() | BlobChunk() | BlobHave() | BlobMissing():
                self.blobs.handle(peer, message)
            case WantReceipt() | GiveReceipt():
                place = self.places.get(message.committee)
                if place is not None:
                    place.receipts.handle(peer, message)
            case Subscribed() | TellLight() if self.main.light is not None:
                self.main.light.handle(peer, message)
            case TellEvidence():
                self.services[Docket].handle(peer, message)
            case _ if isinstance(message, AntiEntropyMessage):
                self.logs.handle(peer, message)
            case _:
                for kind, service in self._message_handlers:
                    if isinstance(message, kind):
                        service.handle(peer, message)

    def note_link(self, peer: bytes, is_up: bool) -> None:
        """Tell the services that the connection to `peer` came up or went down."""
        self.blobs.note_link(peer, is_up)
        self.logs.note_link(peer)
        if self.main.light is not None:
            self.main.light.note_link(peer, is_up)
        self.services[Absences].note_link(peer, is_up)

    async def _refresh_peers(self) -> None:
        """Refresh the peers to dial periodically: new members and addresses appear over time."""
        while True:
            self.logs.partners = self._list_partners()
            await await_beat(PEERS_SECONDS)
            self.update_peers()

    def _list_partners(self) -> frozenset[bytes]:
        """The members, the parties to tasks and the parties to auctions, in all committees."""
        partners: set[bytes] = set()
        for place in self.places.values():
            partners.update(place.committee.members)
            for task in place.chain.state.tasks():
                partners.update((task.requester, *filter(None, [task.executor]), *task.verifiers))
            for auction in place.chain.state.auctions():
                partners.update((auction.opener, *auction.bidders))
        return frozenset(partners)


@asynccontextmanager
async def open_node(
    home: Home, config: Config, key: PrivateKey, genesis: Genesis
) -> AsyncIterator[RunningNode]:
    """A running node until the end of the block.

    Raises Problem, LedgerError, VoteLogError or ListenError when it cannot start or go on.
    """
    _check_single_member(genesis, config, key)
    check_writable(home.path)
    network = genesis.compute_network_id()
    _mark_restored_if_ledger_lost(home, genesis, key)
    retention_ms = config.ledger.retention_hours * HOUR_MS
    with open_book(home.grants_path) as grants, ExitStack() as stack:
        stores = [
            stack.enter_context(open_store(home))
            for feature in load_features()
            for open_store in feature.stores
        ]
        async with Ledger.open(home.ledger_path, network, retention_ms=retention_ms) as ledger:
            vote_log = VoteLog(home.votes_path, network, key.public)
            try:
                reserve_log(home.votes_path)
                reserve_log(home.ledger_path)
                node = RunningNode(home, config, key, genesis, ledger, vote_log, grants, *stores)
                await node.start()
                _warn_if_no_fault_tolerance(node)
                async with trio.open_nursery() as nursery:
                    await nursery.start(node.executor.run)
                    await nursery.start(node.transport.run)
                    node.update_peers()
                    for run in node.services.vital_runs:
                        await nursery.start(run)
                    nursery.start_soon(node.run)
                    yield node
                    nursery.cancel_scope.cancel()
            finally:
                vote_log.close()


def _mark_restored_if_ledger_lost(home: Home, genesis: Genesis, key: PrivateKey) -> None:
    """If a network's only founding member has lost its ledger, mark it as restored from a backup.

    It then fetches the history from its peers. Otherwise it would begin a second, conflicting one.
    """
    is_founder = [member.peer for member in genesis.members] == [compute_peer_id(key.public)]
    if is_founder and home.votes_path.exists() and not home.ledger_path.exists():
        VoteLog(home.votes_path, genesis.compute_network_id(), key.public).close()  # migrates it
        mark_restored(home.votes_path, 0)


def _check_single_member(genesis: Genesis, config: Config, key: PrivateKey) -> None:
    is_alone = [member.peer for member in genesis.members] == [compute_peer_id(key.public)]
    if is_alone and not config.consensus.allow_single:
        raise Problem(
            "single-member",
            "a committee of one member survives no fault (f = 0), and nobody checks it",
            where="genesis.json",
            remedy="add members (econode genesis add), or ask for it: "
            "econode start --set consensus.allow_single=true",
        )


def _warn_if_no_fault_tolerance(node: RunningNode) -> None:
    """Warn if the committee is too small to survive a faulty member.

    The warning is logged only on a member: other nodes may not have caught up with membership
    changes yet.
    """
    committee = node.main.committee
    if committee.f == 0 and committee.is_member(node.key.public):
        logger.warning(
            "a committee of %d survives no faulty or lying member (f = 0); 4 members survive one",
            committee.n,
            extra=about("no_fault_survived"),
        )


def _make_executor(home: Home, config: Config) -> CapabilityExecutor:
    return CapabilityExecutor(
        [spec for pair in pair_judges(config, list_capabilities) for spec in pair if spec],
        read_limits(config),
        count_workers(config),
        home.path / SCRATCH_NAME,
        home.path,
        config.storage.environment_bytes_max,
    )
