"""Creates invitations to join the network: sets credits aside for the newcomer, and builds the
secret line of text to send to them."""

import builtins
import hashlib
import secrets

from node.home.addresses import is_public, is_websocket
from node.home.distance import choose_varied
from node.membership.invitations.book import ID_DIGITS, InvitationBook, derive_key
from node.membership.invitations.schemas import Invitation, InvitationLine, InvitationOrder
from node.membership.machines.admission import MachineAdmission
from node.membership.machines.file import JoiningTerms
from node.membership.seats.book import SeatBook
from node.membership.seats.gate import SeatGate
from node.network.links.address_book import is_usable
from node.network.links.circuit import is_circuit
from node.network.router.outside import OutsideWatch
from node.place import NodeContext
from node.problem import Problem
from node.services.orders import order
from protocols.ledger.operations.operation import Transfer
from protocols.membership import invitation
from protocols.membership.invitation import Contact
from protocols.network.addresses import ADDRESS_CHARS_MAX

_ADDRESSES_OF_BEST_NODE = 5
_ADDRESSES_PER_OTHER_NODE = 2
CONTACTS_MAX = 4
"""The most nodes in an invitation's line, which must stay short enough to copy."""


class InvitationService:
    """Creates, lists and revokes this node's invitations to join the network.

    Methods may raise `Problem`, and may be cancelled; the conventions of `NodeService` apply.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[InvitationBook]

    def list(self) -> builtins.list[Invitation]:
        return self._book.list()

    async def make(self, wanted: InvitationOrder, key: str | None) -> Invitation:
        """Create and fund an invitation. A repeated request with the same idempotency `key` gets
        the same invitation. Problems: insufficient-credits, too-many-invitations, not-the-founder.
        """
        node = self._node
        fee = node.main.chain.state.parameters.operation_fee
        if wanted.machines and wanted.member:
            detail = "an invitation for your own machines admits to no seat"
            raise Problem("invalid-request", detail, where="member", remedy="omit it")
        if (share := wanted.credits // (wanted.machines or 1)) <= fee:
            raise Problem(
                "invalid-request",
                f"the invitation gives the new node too few credits: claiming {share}"
                f" credits costs a fee of {fee}, so nothing would be left",
                where="credits",
                remedy="give more credits",
            )
        await node.services[OutsideWatch].refresh()
        _list_contacts(node)  # fail before paying if the line would have no contact
        if wanted.member:
            node.services[SeatGate].check_may_admit()
        id_seed = secrets.token_bytes() if key is None else key.encode()
        id_ = hashlib.sha256(id_seed).hexdigest()[:ID_DIGITS]
        record = await self._book.add(id_, wanted.credits, wanted.duration_ms)
        account = derive_key(node.key, id_).public
        try:
            if wanted.machines:
                terms = JoiningTerms(wanted.machines, record.expires_ms)
                node.services[MachineAdmission].open(
                    id_, terms, [issued.id for issued in self.list()]
                )
            elif wanted.member or (wanted.seat and node.services[SeatBook].may_consent()):
                node.services[SeatGate].admit_user_of(account)
            if not node.main.chain.state.stake.has(account):
                await order(node.main, Transfer(to=account, amount=record.credits))
        except Problem:
            if not node.main.chain.state.stake.has(account):  # else it was paid despite the error
                await self._book.forget(id_)
            raise
        return self._book.get(id_)

    def show(self, id_: str) -> InvitationLine:
        """An invitation with its secret line. Problems: not-found, no-contact."""
        node = self._node
        issued = self._book.get(id_)
        line = invitation.write_line(
            invitation.Invitation(
                network=node.network,
                name=node.genesis.name,
                contacts=_list_contacts(node),
                seed=derive_key(node.key, id_).seed,
                credits=issued.credits // (issued.machines or 1),
                expires_ms=issued.expires_ms,
                mine=node.services[MachineAdmission].make_ticket(id_),
            )
        )
        return InvitationLine(line=line, invitation=issued)

    async def take_back(self, id_: str) -> Invitation:
        """Revoke an invitation, and take back its credits. Problem: not-found."""
        return await self._book.take_back(id_)


def _list_contacts(node: NodeContext) -> tuple[Contact, ...]:
    """The nodes that a newcomer is most likely to reach, with their best addresses. Raises
    Problem."""
    me = node.key.public
    first, *others = _rank_nodes(node)[:CONTACTS_MAX]
    relayed = [Contact(me, address) for address in node.transport.reach.standalone.addresses[:1]]
    best = _choose_addresses(_list_addresses(node, first), _ADDRESSES_OF_BEST_NODE)
    contacts = [*(Contact(first, address) for address in best), *relayed]
    for peer in others:
        chosen = _choose_addresses(_list_addresses(node, peer), _ADDRESSES_PER_OTHER_NODE)
        contacts += [Contact(peer, address) for address in chosen]
    if not contacts:
        raise Problem(
            "no-contact",
            "this node has no listening address and no connected member, so a newcomer could not"
            " reach the network",
            remedy="see `econode peers`, and [network] listen in config.toml",
            status=409,
        )
    return tuple(contacts[: invitation.CONTACTS_MAX])


def _choose_addresses(addresses: list[str], count: int) -> list[str]:
    """Choose one node's addresses, of as many kinds as fit, and put the public ones first."""
    plain_first = sorted(
        dict.fromkeys(addresses),
        key=lambda address: is_websocket(address) or not is_public(address),
    )
    return choose_varied(plain_first, count)


def _rank_nodes(node: NodeContext) -> list[bytes]:
    """Rank the nodes that an invitation could list, by how likely a newcomer is to reach them.

    The candidates are this node, connected members, and nodes known to be reachable. First come
    those that can be dialled and are connected, then untested ones, then those that can be dialled
    but are offline, and last those that cannot be dialled (a newcomer in their local network may
    still reach them).

    A successful dial may have come from the node's own local network, and proves little for a
    newcomer elsewhere. So after the best node, those with a public address move to the front,
    unless they are known not to be dialable.
    """
    me = node.key.public
    connected = node.transport.list_connected()
    is_member = node.main.committee.is_member
    confirmed = {peer: entry.record.reachable for _, peer, entry in node.addresses.list_confirmed()}
    dialable: dict[bytes, bool | None] = {me: node.transport.reach.is_dialable}
    for peer in (*connected, *confirmed):
        if peer != me and (confirmed.get(peer) or (is_member(peer) and peer in connected)):
            seen_dialable = (
                True if node.transport.find_dialled_address(peer) else None
            )  # None: untested
            dialable[peer] = confirmed.get(peer, seen_dialable)

    def rank(peer: bytes) -> tuple[int, bool, bool, bool]:
        is_running = peer == me or peer in connected
        if dialable[peer]:
            tier = 0 if is_running else 2
        elif dialable[peer] is None:  # untested
            tier = 1
        else:
            tier = 3
        # Any account can claim to be reachable, so those that this node has dialled come first.
        return tier, peer != me, not is_member(peer), not node.transport.find_dialled_address(peer)

    def is_local(peer: bytes) -> bool:
        return dialable[peer] is False or not any(map(is_public, _list_addresses(node, peer)))

    best, *others = sorted(dialable, key=rank)
    return [best, *sorted(others, key=is_local)]


def _list_addresses(node: NodeContext, peer: bytes) -> list[str]:
    """The valid addresses at which a node can be dialled without a relay. Invalid ones must be left
    out, because `econode join` rejects a whole invitation for a single bad address.
    """
    if peer == node.key.public:
        addresses = list(node.list_own_addresses())
    else:
        entry = node.addresses.get(peer)
        card = node.logs.directory.get_card(peer)
        source = entry or card
        addresses = list(source.addresses) if source else []
        dialled = [known.multiaddr for known in node.list_peers() if known.public_key == peer]
        addresses += dialled[:1]
    return [
        address
        for address in addresses
        if len(address) <= ADDRESS_CHARS_MAX and is_usable(address) and not is_circuit(address)
    ]
