"""`NodeContext`, which all parts of a node share, and `Place`, its state in one committee.

A network begins with one committee, which can form further ones. A place holds the node's part in
one of them: its `chain` (the ledger's log and state), its `seat` (its side of the PBFT protocol),
and its account. A light node has no copy of the log, and asks members instead.

Services are added later, by `node/node.py` and `node/committee_services.py`, so that all code that
deals with committees can import this module.

The context also decides which peers the node dials: members, configured peers, the contacts that
its invitation names, and the hosts of actors (replicated programs) that it uses.
"""

import logging
from collections.abc import Callable, Iterable
from functools import partial

import trio

from identity.errors import InvalidBytes
from identity.keys import PrivateKey, compute_peer_id, parse_peer_id
from node.agents.work.executor import CapabilityExecutor
from node.home.addresses import is_wildcard
from node.home.config import Config
from node.home.contacts import CONTACT_ADDRESSES_MAX, REPLY_VALID_MS, KeptContact
from node.home.distance import choose_varied, find_distance
from node.home.folder import Home
from node.home.interfaces import add_lan_address, expand_wildcards, list_container_names
from node.ledger.epoch_ends import seek_ends
from node.ledger.ledger import Ledger
from node.ledger.light.following import MARKET_FRESH_SECONDS, REQUESTERS_MAX, LightFollowing
from node.ledger.light.logs import LightLogs
from node.ledger.replay import Replayed, replay
from node.ledger.views import Views
from node.logger.lines import about
from node.machine.clock import read_clock_ms, read_timer_ms
from node.network.links.address_book import AddressBook, RecordWorth, is_usable
from node.network.links.circuit import is_circuit
from node.network.links.relay import read_limits
from node.network.links.transport import ADDRESSES_PER_PEER_MAX, PEERS_MAX, PeerAddress, Transport
from node.network.nearby.neighbours import Neighbours
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from node.network.replication.blobs import BlobExchange
from node.network.replication.peer_logs import Logs
from node.network.replication.receipts import Receipts
from node.network.replication.seals import Seals
from node.pbft.account import Account
from node.pbft.accuser import Accuser
from node.pbft.driver import Driver
from node.pbft.payer import TransferBatcher
from node.pbft.vote_log import VoteLog
from node.problem import Problem
from node.service_set import ServiceSet
from protocols.bounded import put_newest
from protocols.calls.messages import FEATURE as CALLS
from protocols.genesis import MAIN_COMMITTEE, Founding, Genesis, compute_committee_id
from protocols.ledger.chain import Chain
from protocols.ledger.operations.receipts import check_receipt
from protocols.messages import FRAME_BYTES_MAX, Hop
from protocols.network import blob_messages
from protocols.pbft.committee import Committee
from protocols.pbft.core import Core
from protocols.pbft.submitter import Submitter
from protocols.router import Router, Seat, encode_frame
from protocols.tasks.files.messages import FEATURE as FILES

logger = logging.getLogger("econode.place")

FLUSH_PAUSE_SECONDS = 0.01
PARTNERS_MAX = 64


class NodeContext:
    """The home, key, links, ledger and workers that all services of a node share."""

    outside_address: str | None = None
    """The multiaddr that the router forwards to this node; the feature `router` sets it."""
    observed_address: str | None = None
    """The outside address of a router that forwards nothing; the same feature sets it."""
    own_machines: frozenset[bytes] = frozenset()
    """The owner's other machines; `node/sharing/` sets them."""
    lost_machines: frozenset[bytes] = frozenset()
    """Those that were removed, or wait after a restore. No direct work goes there."""
    avoided: frozenset[bytes] = frozenset()
    """The sellers that get none of this node's work; the same feature sets them."""

    def __init__(
        self,
        home: Home,
        config: Config,
        key: PrivateKey,
        genesis: Genesis,
        ledger: Ledger,
        vote_log: VoteLog,
        executor: CapabilityExecutor,
    ) -> None:
        self.home = home
        self.config = config
        self.key = key
        self.genesis = genesis
        self.seals = Seals(key)
        self.network = genesis.compute_network_id()
        self.main_id = compute_committee_id(self.network, MAIN_COMMITTEE)
        self.places: dict[bytes, Place] = {}
        """The places by committee id. The founding committee's is added when the node starts."""
        self.services = ServiceSet()
        """The node-wide services."""
        self.alarms, self.warnings = self.services.alarms, self.services.warnings
        self.obstacles: list[Callable[[Place], Problem | None]] = []
        """Checks that features add. Each returns a Problem if this node must not sign anything in
        the given committee now.
        """
        self._peers: list[PeerAddress] = []
        self._dialled_members: frozenset[bytes] = frozenset()
        self._dialled_since_ms = read_timer_ms()
        self.actor_peers: dict[bytes, bool] = {}
        """The peers that this node dials because they host actors. The value is True if this node
        hosts those actors, too, and False if it only calls them.
        """
        self.sought_peers: frozenset[bytes] = frozenset()
        """Members of committees that this node may join, dialled to measure round trips."""
        self.partners: dict[str, tuple[bytes, ...]] = {}
        """For each feature's name, the accounts that the feature wants dialled: see `dial`."""
        self.addresses = AddressBook(self.network, self._classify_peer)
        """The addresses that peers have signed; `node/network/peers/` exchanges them."""
        self.contacts: dict[bytes, list[KeptContact]] = {}
        """The nodes that this node's invitations to the network named, with their addresses."""
        self.replies: dict[bytes, list[KeptContact]] = {}
        """Addresses from replies to this node's invitations. Their senders get no extra rights."""
        self.follow: Callable[[bytes], None] = lambda _: None
        """Makes the node follow a formed committee, by id. `node/opener.py` sets it."""
        self.is_stop_attended = False
        """Whether Ctrl-C stopped the node. It may then take longer: no supervisor will kill it."""
        self.started_ms = read_timer_ms()
        self.ledger = ledger
        self.transport = self._make_transport()
        self.blobs = BlobExchange(
            AsyncBlobStore(
                BlobStore(home.blobs_path, bytes_max=config.storage.blob_store_bytes_max)
            ),
            self.send_to,
            read_timer_ms,
        )
        logs_class = LightLogs if config.network.light else Logs
        self.logs = logs_class(
            self.network, self._get_committee, key, ledger, self.transport, self.is_account
        )
        self.neighbours = Neighbours(key, genesis, self.transport.listen_addresses, self._is_needed)
        self.executor = executor
        self.driver = Driver(Router(), vote_log, ledger, self.transport)

    def _make_transport(self) -> Transport:
        transport = Transport(
            self.key.seed,
            list(self.config.network.listen),
            network_id=self.network,
            allow=self._may_connect,
            is_member=self._is_member,
            frame_bytes_max=FRAME_BYTES_MAX,
            relay_limits=read_limits(self.config.relay) if self.config.relay.enabled else None,
            list_own=self._list_own_direct_addresses,
            is_bonded=self._is_bonded,
        )
        transport.adds_ipv6 = self.config.network.ipv6
        if self.config.network.compress:
            transport.compressed = CALLS, FILES
        return transport

    @property
    def main(self) -> Place:
        """The place in the network's founding committee."""
        return self.places[self.main_id]

    def _get_committee(self) -> Committee:
        return self.main.committee

    def is_account(self, key: bytes) -> bool:
        """Whether the key belongs to a member, or has ever held credits. Only such keys may send
        messages to this node.
        """
        return any(place.is_account(key) for place in self.places.values())

    def _may_connect(self, key: bytes) -> bool:
        """Whether a peer may send messages: it has an account, or an invitation named it. A new
        node knows no accounts yet, and learns them from the invitation's nodes.
        """
        return key in self.contacts or self.is_account(key)

    def _classify_peer(self, key: bytes) -> RecordWorth:
        if key == self.key.public or key in self.contacts or self._is_needed(key):
            return RecordWorth.NEEDED
        if not self.is_account(key):
            return RecordWorth.UNKNOWN
        is_partner = any(key in peers for peers in self.partners.values())
        if is_partner or key in self.actor_peers:
            return RecordWorth.NEEDED
        return RecordWorth.ACCOUNT

    def note_account(self, key: bytes) -> None:
        """On a light node, record that a key has an account, for example a key that the node knew
        before a restart. Other nodes find all accounts in their ledger.
        """
        if self.main.light is not None:
            put_newest(self.main.light.known_accounts, key, None, REQUESTERS_MAX)

    def set_contacts(self, contacts: Iterable[KeptContact]) -> None:
        """Replace the list of contacts, the nodes that this node's invitations named. Contacts may
        send messages even without a known account, and are dialled when this node lacks peers.
        """
        self.contacts = {}
        self.replies = {}
        for contact in contacts:
            if contact.peer == self.key.public or not is_usable(contact.address):
                continue
            if contact.invitation is None:
                self.contacts.setdefault(contact.peer, []).append(contact)
            else:
                self.replies.setdefault(contact.peer, []).append(contact)
                self.replies.setdefault(contact.invitation, []).append(contact)

    def _is_bonded(self, key: bytes) -> bool:
        """Whether the account has the bond that a seller needs, in any committee of this node."""
        states = (place.chain.state for place in self.places.values())
        return any(
            state.get_standing_bond(key) >= max(state.parameters.bond_min, 1) for state in states
        )

    def send_to(self, peer: bytes, message: Hop | blob_messages.Message) -> None:
        self.transport.send(peer, encode_frame(message))

    def list_own_addresses(self) -> tuple[str, ...]:
        """The addresses at which others dial this node. Relay addresses, if any, come last."""
        relayed = self.transport.reach.addresses
        direct_max = ADDRESSES_PER_PEER_MAX - 1 - len(relayed)
        return (*choose_varied(self._list_own_direct_addresses(), direct_max), *relayed)

    def _list_own_direct_addresses(self) -> tuple[str, ...]:
        if self.config.network.announce:
            return add_lan_address(self.config.network.announce, self.transport.listen_addresses())
        listening = (*self.transport.listen_addresses(), *self.transport.ipv6_addresses)
        local = (*expand_wildcards(listening), *list_container_names(listening))
        if self.outside_address:
            return (self.outside_address, *local)
        observed = [self.observed_address] if self.observed_address else []
        return tuple(dict.fromkeys([*local[:1], *observed, *local[1:]]))

    def list_peers(self) -> list[PeerAddress]:
        """The addresses of all peers to dial: members, configured peers, and peers of features.

        Each peer gets one connection, however many committees it shares with this node.
        """
        from_genesis = {
            parse_peer_id(member.peer): member.address for member in self.genesis.members
        }
        configured = {
            parse_peer_id(peer): address for peer, address in self.config.network.peers.items()
        }
        members = (member for place in self.places.values() for member in place.committee.members)
        partners = (peer for peers in self.partners.values() for peer in peers)
        others = (*self.actor_peers, *self.sought_peers, *partners)
        known = list(dict.fromkeys([*from_genesis, *configured, *members, *others]))[:PEERS_MAX]
        return [
            PeerAddress(key, address)
            for key in sorted(known)
            for address in self._list_addresses(key, configured.get(key), from_genesis.get(key))
        ]

    def dial(self, feature: str, peers: Iterable[bytes]) -> None:
        """Keep connections to `peers` on behalf of a feature, replacing its previous list.

        These peers get no more rights than any account. Only the first PARTNERS_MAX are dialled.
        """
        wanted = tuple(peers)[:PARTNERS_MAX]
        if wanted != self.partners.get(feature, ()):
            self.partners[feature] = wanted
            self.transport.awaited = frozenset().union(*self.partners.values())
            self.update_peers()

    def update_peers(self) -> None:
        """Pass `list_peers` to the transport, if the list has changed."""
        if (members := self._list_members()) != self._dialled_members:
            self._dialled_members = members
            self._dialled_since_ms = read_timer_ms()
            self.transport.reach.forget_refusals()
        wanted = self.list_peers()
        self.transport.guests = self.list_guests()
        if wanted != self._peers:
            self._peers = wanted
            self.transport.set_peers(wanted)
            named = {*self.config.network.peers, *(member.peer for member in self.genesis.members)}
            if len(named) > PEERS_MAX:
                logger.warning(
                    "%d peers of [network] peers are not dialled: a node keeps at most %d"
                    " connections",
                    len(named) - PEERS_MAX,
                    PEERS_MAX,
                    extra=about("too_many_peers"),
                )

    def count_dialling_ms(self) -> int:
        """The time since this node began dialling the present members: since its start, or since
        the membership last changed.
        """
        if self._list_members() != self._dialled_members:
            return 0
        return read_timer_ms() - self._dialled_since_ms

    def _list_members(self) -> frozenset[bytes]:
        return frozenset(key for place in self.places.values() for key in place.committee.members)

    def list_guests(self) -> frozenset[bytes]:
        """The dialled peers that this node does not depend on, and that get no member's priority.

        These are the peers that features asked for with `dial`, and the hosts of actors that this
        node calls but does not host itself.
        """
        co_hosts = {peer for peer, is_co_host in self.actor_peers.items() if is_co_host}
        dialled = set(self.actor_peers).union(*self.partners.values())
        return frozenset(peer for peer in dialled - co_hosts if not self._is_needed(peer))

    def _is_needed(self, peer: bytes) -> bool:
        """Whether the peer is a member of one of this node's committees, or the config names it."""
        return self._is_member(peer) or compute_peer_id(peer) in self.config.network.peers

    def _is_member(self, peer: bytes) -> bool:
        return any(place.committee.is_member(peer) for place in self.places.values())

    def list_direct_addresses(self, peer: bytes) -> list[str]:
        """The known addresses of a peer that lead through no relay, the most likely first."""
        addresses = self._list_addresses(peer, None, None)
        return [address for address in addresses if is_usable(address) and not is_circuit(address)]

    def _list_addresses(
        self, peer: bytes, configured: str | None, from_genesis: str | None
    ) -> list[str]:
        """A peer's addresses, in the order in which to try them.

        `configured` comes first, and then the nearest. Among equally near ones, those
        that the peer itself announced (on the local network, in its signed address record, in its
        log) come before those from older invitations. Without `configured`, the genesis's address
        `from_genesis` comes last, in case all others are outdated.
        """
        card = self.logs.directory.get_card(peer)
        entry = self.addresses.get(peer)
        from_card = (
            []
            if card is None
            else [address for address in card.addresses if not is_wildcard(address)]
        )
        signed = entry.addresses if entry else ()
        signed_ms = entry.record.time_ms if entry else 0
        replies = self.replies.get(peer, [])
        if entry is not None:  # anybody can write a reply that names this peer
            replies = [
                contact
                for contact in replies
                if read_clock_ms() < contact.given_ms + REPLY_VALID_MS
            ]
        contacts = [*replies, *self.contacts.get(peer, ())][:CONTACT_ADDRESSES_MAX]
        newer = [contact.address for contact in contacts if contact.given_ms > signed_ms]
        candidates = [*self.neighbours.list_addresses(peer), *newer, *signed, *from_card]
        candidates = list(dict.fromkeys([*candidates, *(contact.address for contact in contacts)]))
        candidates = choose_varied(candidates, ADDRESSES_PER_PEER_MAX - 1)
        candidates.sort(key=find_distance)
        ordered = [configured, *candidates] if configured else [*candidates, from_genesis]
        return list(dict.fromkeys(address for address in ordered if address))


class Place:
    """This node's log, seat and account in one committee. Made by `open_place`."""

    def __init__(
        self,
        node: NodeContext,
        name: str,
        make_chain: Callable[[], Chain],
        chain: Chain,
        replayed: Replayed,
    ) -> None:
        """`make_chain` builds the committee's state machine ("chain") at its genesis. `chain` is
        such a state machine after the ledger has been replayed into it.
        """
        self.node = node
        self.services = ServiceSet(node.services)
        """The services that the node has in this committee; lookups find the node's, too."""
        self._start = replayed.start
        self.name = name
        """The committee's name, unique in the network: see `name_child`."""
        self._make_chain = make_chain
        self.chain = chain
        self.id = chain.get_committee().id
        core = Core(
            chain.get_committee(),
            node.key,
            chain,
            lambda statement: statement.check(node.network),
            checkpoint_batches=chain.state.parameters.checkpoint_batches,
        )
        core.checkpoints.recall(replayed.passed)
        self.light: LightFollowing | None = None
        """On a light node, the follower that replaces its copy of the log; else None."""
        if isinstance(node.logs, LightLogs):
            self.light = LightFollowing(
                chain, core, node.driver, node.transport, node.ledger, node.logs
            )
            self.light.on_members_changed = node.update_peers
        self.seat = Seat(core) if self.light is None else self.light.seat
        self.views = Views(make_chain, node.ledger, node.logs)
        self.receipts = Receipts(lambda: self.committee, node.key, node.blobs, node.send_to)
        submitter = Submitter(self.committee, node.key, chain.get_next_nonce(node.key.public))
        self.account = Account(node.driver, self.seat, submitter)
        self.payer = TransferBatcher(self.account)
        self.accuser = Accuser(chain, self.seat, self.account, node.key.public)

    @property
    def committee(self) -> Committee:
        """The committee as it is now. Do not keep it: members change."""
        return self.seat.core.committee

    def name_child(self, name: str) -> str:
        """The network-wide name of a committee that this one forms under `name`.

        Children of the founding committee get no prefix.
        """
        return name if self.name == MAIN_COMMITTEE else f"{self.name}/{name}"

    def is_account(self, key: bytes) -> bool:
        """Whether the key is a member's, or ever held credits in this committee."""
        is_known_to_light_node = self.light is not None and key in self.light.known_accounts
        return (
            is_known_to_light_node
            or self.committee.is_member(key)
            or self.chain.state.stake.has(key)
        )

    def estimate_agreed_ms(self) -> int:
        """Estimate the agreed time that an operation would get if it were ordered now.

        The estimate follows most members' clocks, so a wrong local clock does no harm. It is never
        earlier than the last batch.
        """
        return max(self.chain.get_time_ms(), self.seat.core.clock.foresee_ms(read_timer_ms()))

    async def join(self) -> None:
        """Hand this place's seat to the consensus driver, which restores it from the vote log."""
        if self.light is None:
            await self._resume_transfer()
            self.seat.ends = await seek_ends(self.node.ledger, self._make_chain, self.committee)
        await self.node.driver.join(self.seat, self._start)

    async def refresh_market(self, age_s_max: float = MARKET_FRESH_SECONDS) -> None:
        """Refresh other sellers' offers and logs; await this before reading them. Raises Problem.

        Only a light node has to fetch them, and does so if its copy is older than `age_s_max`.
        """
        if self.light is not None:
            await self.light.refresh_market(age_s_max)

    async def _resume_transfer(self) -> None:
        """Resume the download of a state snapshot that was under way when the node last stopped."""
        download = await self.node.ledger.get_coming(self.id)
        if download is not None and download.position > self.chain.get_position():
            chunks = await self.node.ledger.read_chunks(self.id, download.position)
            target = (download.certificate, download.size, download.root)
            try:
                self.seat.catch_up.transfer.resume(*target, chunks)
            except InvalidBytes as error:
                logger.warning(
                    "the partly downloaded snapshot of the ledger is damaged: %s",
                    error,
                    extra=about("fetched_state_damaged", committee=self.name),
                )

    async def flush(self) -> None:
        """Wait until the ledger has stored every batch that has been executed. Raises
        LedgerError.
        """
        ledger = self.node.ledger
        position = self.chain.get_position()
        while True:
            await ledger.flush()
            last = await ledger.get_last(self.id)
            if self.light is not None or (last is not None and last[0] >= position):
                return
            # an executed batch is not queued for the ledger yet
            await trio.sleep(FLUSH_PAUSE_SECONDS)


async def open_place(
    node: NodeContext, name: str, founding: Founding, committee: Committee
) -> Place:
    """Build the place in `committee` from the ledger. Raises EconodeError or LedgerError."""
    make_chain = partial(Chain, founding, committee, partial(check_receipt, committee))
    chain = make_chain()
    if node.config.network.light:
        place = Place(node, name, make_chain, chain, Replayed(None))
        assert place.light is not None
        await place.light.load()
        place.account.set_next_nonce(chain.get_next_nonce(node.key.public))
        return place
    replayed = await replay(node.ledger, node.home.ledger_path, chain)
    await node.ledger.mend_projections(make_chain)
    return Place(node, name, make_chain, chain, replayed)
