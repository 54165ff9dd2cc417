"""One node, put together: ledger, vote log, links, blobs, executor, and a place in each committee.

Start: the ledger is replayed into fresh chains, the vote log's rows become slots again, then the
links open. Stop is the reverse; nothing is lost by being killed instead.
"""

import logging
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import trio

from crdt.exchange import AntiEntropyMessage
from identity import schema
from identity.keys import PrivateKey, compute_peer_id
from node.agents.card_writer import CardWriter
from node.agents.departure import depart
from node.agents.offers import Offers, list_capabilities
from node.agents.samples import Samples
from node.agents.trials import Trials
from node.audit.pruner import HOUR_MS, Pruner
from node.consensus.driver import Listener
from node.consensus.vote_log import VoteLog
from node.features.actors.driver import Actors
from node.features.auctions.bid_book import BidBook
from node.features.crossings.border_guard import BorderGuard
from node.features.crossings.carrier import Carrier
from node.features.crossings.funding import Funder
from node.features.crossings.homing import Homing
from node.features.graphs.walker import Walker
from node.features.hooks.book import HookBook, open_hooks
from node.features.invitations.book import InvitationBook
from node.features.tasks.run_reports import RunReports
from node.grants.book import GrantBook, open_book
from node.grants.settler import Settler
from node.home.capability import pair_judges
from node.home.config import Config
from node.home.folder import Home
from node.ledger.ledger import Ledger
from node.links.transport import PEERS_MAX, PeerAddress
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
from node.monitoring.spans import TaskSpans
from node.monitoring.versions import list_outdated
from node.opener import Opener
from node.place import Means, Place
from node.problem import Problem
from node.replication.blob_store import BlobError, StoreFull
from node.staff import Staff
from node.work.executor import Executor, read_limits
from node.work.limits import count_workers
from protocols.actors.messages import AboutActors
from protocols.blob_messages import BlobChunk, BlobHave, BlobMissing, BlobOffer, BlobWant
from protocols.economy.state import EconomyState
from protocols.evidence import TellEvidence
from protocols.genesis import Genesis
from protocols.messages import GiveReceipt, WantReceipt
from protocols.router import AnyHop
from protocols.task_logs import GiveTaskLog, WantTaskLog

logger = logging.getLogger("econode.node")

SCRATCH_NAME = "scratch"
PEERS_SECONDS = 5.0
"""Time between two looks at who is to be dialled where."""


class Node(Means):
    """The parts of a running node, for its service."""

    def __init__(
        self,
        home: Home,
        config: Config,
        key: PrivateKey,
        genesis: Genesis,
        ledger: Ledger,
        vote_log: VoteLog,
        grants: GrantBook,
        hooks: HookBook,
    ) -> None:
        super().__init__(home, config, key, genesis, ledger, vote_log, _make_executor(home, config))
        self.driver.set_other(self)
        self.disk = DiskWatch(home.path)
        self.actors = Actors(self, home.path / SCRATCH_NAME, self.update_peers)
        self.telemetry = Telemetry(self, self.disk, self.actors)
        self.docket = Docket(self)
        self.bids = BidBook(ledger)
        self.offers = Offers(config, self.executor, key.public, self._list_states)
        self.trials, self.samples = Trials(self, self.offers), Samples(self, self.offers)
        self.offers.holds_back = self.trials.holds_back
        self.reports = RunReports(self)
        self.card_writer = CardWriter(self, self.offers.costs, self.executor.list_specs)
        self.transport.reach.on_change = self.card_writer.look
        self.carrier = Carrier(self.places)
        self.border_guard = BorderGuard(self.places, ledger, self.docket)
        self.funder = Funder(self)
        self._homing = Homing(self, self.funder)
        self.grants, self.hooks = grants, hooks
        self.walker = Walker(self, grants)
        self.invitations = InvitationBook(self)
        self._settler = Settler(self, grants)
        self._span_sender = open_sender(compute_peer_id(key.public))
        self._spans = self._span_sender and TaskSpans(self, self._span_sender.send)
        followers: list[Listener] = [
            *(self.card_writer, self.carrier, self.border_guard, self.funder, self._settler),
            self.walker,
        ]
        if self._spans:
            followers.append(self._spans)
        self._opener = Opener(self, self._hire, followers, self.docket)
        self._pruner = Pruner(self)
        self._absences = Absences(self)
        self._peers: list[PeerAddress] = []
        self._collect_alarms()

    def _collect_alarms(self) -> None:
        self.warnings += (
            lambda: [
                text for each in self.staff.values() for text in each.penalties.list_warnings()
            ],
            lambda: self.samples.warnings.values(),
        )
        self.alarms += (
            lambda: [text for each in self.staff.values() for text in each.penalties.list_alarms()],
            self.trials.list_alarms,
            self.docket.list_alarms,
            self.logs.list_alarms,
            self.ledger.troubles.list_alarms,
            lambda: list_outdated(self.places.values()),
            self.border_guard.list_alarms,
            self.hooks.list_alarms,
            self.invitations.list_alarms,
            self._absences.list_alarms,
            list_shifts,
            self.blobs.store.store.spare.list_alarms,
            self.disk.list_alarms,
            self.actors.list_alarms,
        )

    @property
    def staff(self) -> Mapping[bytes, Staff]:
        """Who works in each place, by committee."""
        return self._opener.staff

    def _hire(self, place: Place) -> Staff:
        tell_run = self._spans.tell_run if self._spans else lambda *_: None
        return Staff(
            place, self.telemetry, self.docket, self.bids, self.offers, tell_run, self.reports
        )

    def _list_states(self) -> list[EconomyState]:
        return [place.chain.state for place in self.places.values()]

    async def start(self) -> None:
        """Bring everything to where it was. Raises EconodeError or LedgerError."""
        await self.bids.load()
        await self._opener.open_all()
        await self.logs.load()
        await self.docket.load()
        await self.funder.load()
        await self.walker.load()
        if self._spans:
            await self._spans.load()
        await self._keep_genesis()

    async def _keep_genesis(self) -> None:
        """Newcomers ask for it by the network's id, which is its digest. After all others have
        pinned what they need: this may evict something."""
        try:
            await self.blobs.store.put(schema.encode(self.genesis), pin=True)
        except (BlobError, StoreFull) as error:
            logger.warning(
                "newcomers cannot fetch the genesis here: %s",
                error,
                extra=about("genesis_not_stored"),
            )

    async def run(self) -> None:
        """Take part until cancelled. Raises VoteLogError, LedgerError or Diverged."""
        async with self.ledger.troubles.open_parts() as nursery:
            nursery.start_vital(self.blobs.run)
            nursery.start_vital(self.driver.run)
            nursery.start_vital(self.logs.run)
            nursery.start_soon(self.docket.run)
            nursery.start_vital(self._opener.run)
            nursery.start_soon(self.carrier.run)
            nursery.start_soon(self.border_guard.run)
            nursery.start_soon(self.funder.run)
            nursery.start_soon(self.walker.run)
            nursery.start_soon(self._homing.run)
            nursery.start_soon(self._settler.run)
            nursery.start_soon(self.invitations.run)
            nursery.start_soon(self._pruner.run)
            nursery.start_soon(self.offers.run)
            nursery.start_soon(self.trials.run)
            nursery.start_soon(self.samples.run)
            nursery.start_soon(self.reports.links.run)
            nursery.start_soon(self._keep_peers)
            nursery.start_soon(self.disk.run)
            nursery.start_soon(keep_releasing)
            nursery.start_soon(self.card_writer.run)
            if self.config.network.multicast:
                nursery.start_soon(self.neighbours.run)
            if self._span_sender:
                nursery.start_soon(self._span_sender.run)

    async def withdraw(self) -> None:
        """Before the node stops: take back its offers and its work, within a bounded time."""
        await depart(self.offers, [(each.place, each.agent) for each in self.staff.values()])

    def handle(self, peer: bytes, message: AnyHop) -> None:
        """Handle hop messages that are not about consensus. Raises InvalidBytes."""
        match message:
            case AboutActors():
                self.actors.handle(peer, message)
            case BlobOffer() | BlobWant() | BlobChunk() | BlobHave() | BlobMissing():
                self.blobs.handle(peer, message)
            case WantReceipt() | GiveReceipt():
                place = self.places.get(message.committee)
                if place is not None:
                    place.receipts.handle(peer, message)
            case WantTaskLog() | GiveTaskLog():
                self.reports.links.handle(peer, message)
            case TellEvidence():
                self.docket.handle(peer, message)
            case _ if isinstance(message, AntiEntropyMessage):
                self.logs.handle(peer, message)

    def note_link(self, peer: bytes, is_up: bool) -> None:
        """See `node.consensus.driver.OtherMessages`."""
        self.blobs.note_link(peer, is_up)
        self._absences.note_link(peer, is_up)

    def update_peers(self) -> None:
        """Have the links follow `list_peers`, where that has changed."""
        wanted, self.transport.guests = self.list_peers(), self.list_guests()
        if wanted != self._peers:
            self._peers = wanted
            self.transport.set_peers(wanted)
            named = {*self.config.network.peers, *(member.peer for member in self.genesis.members)}
            if len(named) > PEERS_MAX:
                logger.warning(
                    "%d peers of [network] peers are not called: a node keeps %d links",
                    *(len(named) - PEERS_MAX, PEERS_MAX),
                    extra=about("too_many_peers"),
                )

    async def _keep_peers(self) -> None:
        """Members and their cards come later."""
        while True:
            self.logs.partners = self._list_partners()
            await await_beat(PEERS_SECONDS)
            self.update_peers()

    def _list_partners(self) -> frozenset[bytes]:
        """Members, agents under contract, and accounts that trade, in any committee."""
        found: set[bytes] = set()
        for place in self.places.values():
            found.update(place.committee.members)
            for task in place.chain.state.tasks():
                found.update((task.requester, *filter(None, [task.executor]), *task.verifiers))
            for auction in place.chain.state.auctions():
                found.update((auction.opener, *auction.bidders))
        return frozenset(found)


@asynccontextmanager
async def open_node(
    home: Home, config: Config, key: PrivateKey, genesis: Genesis
) -> AsyncIterator[Node]:
    """A running node until the end of the block. Needs an open trio_asyncio loop.

    Raises Problem, LedgerError, VoteLogError or ListenError when it cannot start or go on.
    """
    _check_size(genesis, config)
    check_writable(home.path)
    network = genesis.compute_network_id()
    retention_ms = config.ledger.retention_hours * HOUR_MS
    with open_book(home.grants_path) as grants, open_hooks(home.hooks_path) as hooks:
        async with Ledger.open(home.ledger_path, network, retention_ms=retention_ms) as ledger:
            vote_log = VoteLog(home.votes_path, network, key.public)
            try:
                reserve_log(home.votes_path)
                reserve_log(home.ledger_path)
                node = Node(home, config, key, genesis, ledger, vote_log, grants, hooks)
                await node.start()
                async with trio.open_nursery() as nursery:
                    await nursery.start(node.executor.run)
                    await nursery.start(node.transport.run)
                    node.update_peers()
                    await nursery.start(node.actors.run)
                    nursery.start_soon(node.run)
                    yield node
                    nursery.cancel_scope.cancel()
            finally:
                vote_log.close()


def _check_size(genesis: Genesis, config: Config) -> None:
    if len(genesis.members) == 1 and not config.consensus.allow_single:
        raise Problem(
            "single-member",
            "a committee of one member survives no fault (f = 0), and nobody checks it",
            where="genesis.json",
            remedy="add members (econode genesis add), or ask for it: "
            "econode start --set consensus.allow_single=true",
        )
    if len(genesis.members) < 4:
        logger.warning(
            "n = %d members: f = 0, no faulty or lying member is survived (4 survive one)",
            len(genesis.members),
            extra=about("no_fault_survived"),
        )


def _make_executor(home: Home, config: Config) -> Executor:
    return Executor(
        [spec for pair in pair_judges(config, list_capabilities) for spec in pair if spec],
        read_limits(config),
        count_workers(config),
        home.path / SCRATCH_NAME,
        home.path,
    )
