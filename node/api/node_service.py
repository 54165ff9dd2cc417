"""Implements the calls of the local API that concern the whole node rather than one committee.

`NodeService.at` gives the service of one committee.
"""

from collections.abc import Sequence

import trio

from crdt import facts
from crdt.facts import Fact
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.offers.service import OfferService
from node.api.committee_service import CommitteeService
from node.feature import load_features
from node.grants.book import GrantBook
from node.ledger.crossings.funding import Funder
from node.ledger.evidence.service import EvidenceService
from node.ledger.growth.service import SpreadService, add_load
from node.ledger.kept_answers import AnswerStore
from node.ledger.light.following import refuse_light
from node.membership.invitations.service import InvitationService
from node.monitoring.metrics import Telemetry
from node.monitoring.versions import list_outdated
from node.network.data.service import DataService
from node.network.replication.blob_store import BlobError, StoreFull
from node.node import RunningNode
from node.opener import PLACES_MAX
from node.place import NodeContext, Place
from node.problem import Problem, not_found
from node.schemas.blobs import BlobsStored, BlobStored
from node.schemas.committees import Committee, CommitteeRole, Committees, FormRequest
from node.schemas.connections import Peer, Peers
from node.schemas.facts import describe_fact
from node.schemas.operations import Executed
from node.services.orders import order
from node.services.proofs import ProofService
from node.tasks.files.service import add_file_keys
from protocols.genesis import compute_formed_id
from protocols.ledger.committee_model import Formed, Proposal
from protocols.ledger.operations.operation import ConsentCommittee, FormCommittee


class NodeService:
    """Carries out the queries and commands that the node's owner sends through the local API.

    Every method, here and in the services that this class hands out, may raise
    `node.problem.Problem`, and may be cancelled.

    Methods that change state return once the committee has ordered and executed the change, unless
    they say otherwise. Cancelling them does not undo a request that was already sent.
    """

    def __init__(self, node: RunningNode, stop: trio.Event) -> None:
        self._node = node
        self._stop = stop
        self.services = node.services
        """The node's services, by class. A new feature should look up its services here, rather
        than add an attribute to this class.
        """
        self._committees: dict[bytes, CommitteeService] = {}
        self.is_light = node.main.light is not None
        self.proofs = ProofService(node.home.ledger_path, node.genesis, self._settle)
        """Builds and verifies proofs about the ledger. On a light node the feature `light` replaces
        this service.
        """
        self.evidence = EvidenceService(node)
        self.data = DataService(node.logs, node.key.public)
        """Reads and writes application data, which is stored in the logs of peers."""
        self.spreading = SpreadService(node, self.at)
        """Submits tasks for which the node, rather than the caller, chooses the committee."""
        self.offers = OfferService(node)
        """Manages the capabilities that the owner's other programs offer through this node."""
        self.kept_answers = AnswerStore(
            node.ledger, lambda: (grant.id for grant in node.services[GrantBook].list())
        )
        """The stored responses to requests that had an idempotency key."""
        self.grants = node.services[GrantBook]
        """The access tokens of the local API."""
        self.invitations = InvitationService(node)
        """Manages invitations, which give credits to new nodes."""
        self.context: NodeContext = node
        for feature in load_features():
            for make in feature.node_api:
                self.services.share(make(self))

    @property
    def peer_id(self) -> str:
        return compute_peer_id(self._node.key.public)

    def at(self, committee: str) -> CommitteeService:
        """Return the service that answers API calls for the committee with this name or id.

        Raises the Problem `not-found` if this node does not take part in that committee.
        """
        place = self._find_place(committee)
        if place.id not in self._committees:
            self._committees[place.id] = CommitteeService(
                place,
                self._node.staff[place.id],
                self._node.services[Funder],
                self.proofs,
            )
        return self._committees[place.id]

    async def refresh_market(self) -> None:
        """On a light node, refresh other sellers' offers; see `Place.refresh_market`."""
        await self._node.main.refresh_market()

    async def fetch_log(self, peer: str | None) -> None:
        """Await this before reading a peer's log: a light node holds no logs, and fetches it here.

        None stands for all peers, which raises Problem on a light node.
        """
        if (light := self._node.main.light) is not None:
            if peer is None:
                raise refuse_light("reading the data of all peers at once")
            await light.logs.fetch([parse_peer_id(peer)])

    async def _settle(self, committee: bytes) -> None:
        await self.at(committee.hex()).news.settle()

    def _find_place(self, committee: str) -> Place:
        for place in self._node.places.values():
            if committee in (place.name, place.id.hex()):
                return place
        raise not_found(
            "committee",
            committee,
            "`econode committee list` shows all committees; this node takes part in those it is a"
            " member of and those in [committees] follow",
        )

    async def peers(self) -> Peers:
        await trio.lowlevel.checkpoint()
        return Peers(
            peers=tuple(
                Peer(
                    peer_id=compute_peer_id(link.peer),
                    address=link.multiaddr,
                    connected=link.connected,
                    rtt_ms=link.rtt_ms,
                    frames_in=link.frames_in,
                    frames_out=link.frames_out,
                    bytes_in=link.bytes_in,
                    bytes_out=link.bytes_out,
                    dropped=link.drops,
                    last_error=link.last_error,
                )
                for link in self._node.transport.links()
            )
        )

    async def metrics(self) -> bytes:
        """Return the node's metrics in the text format of Prometheus."""
        await trio.lowlevel.checkpoint()
        return self._node.services[Telemetry].render()

    async def list_missing(self) -> list[str]:
        """List the reasons why the node is not ready to take part in its committees, as readable
        text. The list is empty if it is ready."""
        await trio.lowlevel.checkpoint()
        connected = {link.peer for link in self._node.transport.links() if link.connected}
        connected.add(self._node.key.public)
        missing = []
        for place in self._node.places.values():
            committee = place.committee
            seat = place.seat
            online = len(connected.intersection(committee.members))
            if online < committee.q:
                missing.append(
                    f"{place.name}: {online} members connected, a quorum needs {committee.q}"
                )
            elif not seat.catch_up.has_heard():
                missing.append(f"{place.name}: asking the other members for their log positions")
            if seat.catch_up.is_behind():
                missing.append(f"{place.name}: catching up from position {seat.core.executed}")
            if seat.core.is_member and seat.core.memory.is_observing():
                missing.append(f"{place.name}: observing until a quorum has passed it")
            elif seat.core.is_member and not seat.core.memory.may_sign():
                missing.append(f"{place.name}: asking the other members for its earlier votes")
        missing += list_outdated(self._node.places.values())
        return missing

    async def shutdown(self) -> None:
        """Begin to stop the node, as SIGTERM does. Returns at once."""
        await trio.lowlevel.checkpoint()
        self._stop.set()

    async def put_blob(self, data: bytes, sealed: bool = False) -> BlobStored:
        """Store `data` on this node as the input for future tasks, and return its hash and size.

        It may be at most BLOB_BYTES_MAX long. With `sealed` it is encrypted, so that only the
        sellers and checkers of those tasks can read it.
        """
        return (await self.put_blobs([data], sealed)).blobs[0]

    async def put_blobs(self, blobs: Sequence[bytes], sealed: bool = False) -> BlobsStored:
        """Store several inputs for future tasks on this node, and return the hash and size of each.

        `sealed` encrypts them, as in `put_blob`.
        """
        if sealed:
            blobs = [self._node.seals.seal(add_file_keys(self._node, data)) for data in blobs]
        try:
            digests = await self._node.blobs.store.put_all(blobs)
        except (BlobError, StoreFull) as error:
            raise Problem("blob-refused", str(error), status=413) from None
        stored = (
            BlobStored(digest=digest.hex(), size_bytes=len(data))
            for digest, data in zip(digests, blobs, strict=True)
        )
        return BlobsStored(blobs=tuple(stored))

    # --- committees ---------------------------------------------------------------------------

    async def committees(self) -> Committees:
        await trio.lowlevel.checkpoint()
        committees: list[Committee] = []
        for place in self._node.places.values():
            state = place.chain.state
            if place is self._node.main:
                committees.append(self._describe_main(place))
            committees += [self._describe_formed(place, formed) for formed in state.formed()]
            committees += [
                self._describe_proposal(place, proposal) for proposal in state.proposals()
            ]
        return Committees(
            committees=tuple(add_load(self._node, committee) for committee in committees)
        )

    async def form_committee(self, parent: str, terms: FormRequest) -> Executed:
        """Propose a new committee to the existing committee called `parent`.

        Problems: `not-found`, and the reasons in docs/spec/protocol-operations.md with `-` for `_`.
        """
        place = self._find_place(parent)
        members = tuple(parse_peer_id(peer) for peer in terms.members)
        body = FormCommittee(terms.name, members, terms.bond, terms.free, terms.duration_ms)
        ordered = await order(place, body)
        id_ = compute_formed_id(self._node.network, place.id, ordered.request.digest)
        return _describe(ordered.request.digest, ordered.position, ordered.facts, id_)

    async def consent_committee(self, parent: str, committee: str) -> Executed:
        """Agree to become a member of a new committee that was proposed in the committee `parent`.

        `committee` is the proposal's id. The returned fact is `committee_formed` if this was the
        last consent.
        """
        if len(self._node.places) >= PLACES_MAX:
            raise Problem(
                "too-many-committees",
                f"this node takes part in {PLACES_MAX} committees already, which is the limit, so"
                " it cannot join another",
                remedy="use another node, with its own key, as the member",
                status=409,
            )
        id_ = bytes.fromhex(committee)
        ordered = await order(self._find_place(parent), ConsentCommittee(id_))
        return _describe(ordered.request.digest, ordered.position, ordered.facts, id_)

    def _describe_main(self, main: Place) -> Committee:
        members = self._node.genesis.members
        return Committee(
            name=main.name,
            id=main.id.hex(),
            parent=None,
            state="standing",
            members=tuple(map(compute_peer_id, main.committee.members)),
            bond=None if len({member.bond for member in members}) > 1 else members[0].bond,
            free=None if len({member.free for member in members}) > 1 else members[0].free,
            created_ms=self._node.genesis.created_ms,
            role=_get_role(main, main.committee.is_member(self._node.key.public)),
        )

    def _describe_formed(self, parent: Place, formed: Formed) -> Committee:
        place = self._node.places.get(formed.committee)
        members = formed.members if place is None else place.committee.members
        return Committee(
            name=parent.name_child(formed.name),
            id=formed.committee.hex(),
            parent=parent.name,
            state="standing",
            members=tuple(map(compute_peer_id, members)),
            bond=formed.bond,
            free=formed.free,
            created_ms=formed.created_ms,
            role=_get_role(place, self._node.key.public in members),
        )

    def _describe_proposal(self, parent: Place, proposal: Proposal) -> Committee:
        return Committee(
            name=parent.name_child(proposal.name),
            id=proposal.committee.hex(),
            parent=parent.name,
            state="proposed",
            members=tuple(map(compute_peer_id, proposal.members)),
            bond=proposal.bond,
            free=proposal.free,
            consented=tuple(map(compute_peer_id, proposal.consented)),
            deadline_ms=proposal.deadline_ms,
            role="named" if self._node.key.public in proposal.members else "none",
        )


def _get_role(place: Place | None, is_member: bool) -> CommitteeRole:
    if place is None:
        return "none"
    return "member" if is_member else "observer"


def _describe(
    operation: bytes, position: int, logged: tuple[Fact, ...], committee: bytes
) -> Executed:
    """Build the API response to proposing or consenting to a committee, from the last of the logged
    events that is about forming it."""
    kinds = facts.CommitteeProposed | facts.CommitteeConsented | facts.CommitteeFormed
    forming = [
        event for event in logged if isinstance(event, kinds) and event.committee == committee
    ]
    fact = forming[-1]
    return Executed(operation=operation.hex(), position=position, fact=describe_fact(fact))
