"""Makes the reply that a newcomer sends to its inviter when it cannot dial the invitation's nodes.

The reply lists the newcomer's public addresses, so that both sides can dial each other at once.
"""

from ipaddress import ip_address

from identity.keys import PrivateKey
from node.home.addresses import find_outward_port
from node.home.config import NetworkConfig
from node.home.distance import Distance, find_host_distance, find_internet_hosts
from node.home.interfaces import list_hosts
from node.network.router import WAYS_OUT
from node.problem import Problem
from protocols.membership.invitation import Invitation
from protocols.network.rendezvous import JoinReply, format_reply


def needs_stun(invitation: Invitation) -> bool:
    """Whether the inviter has an outside IPv4 address, and this machine does not know its own."""
    return (
        Distance.IPV4 in _find_inviter_hosts(invitation) and Distance.IPV4 not in _find_own_hosts()
    )


async def list_reply_hosts(invitation: Invitation, network: NetworkConfig) -> list[str]:
    """This machine's addresses at which the inviter could meet it.

    Raises Problem if the obstacle is on this side. The list is empty if it is on the inviter's.
    """
    own_hosts = _find_own_hosts()
    if not network.ipv6 or Distance.IPV6 not in _find_inviter_hosts(invitation):
        own_hosts.pop(Distance.IPV6, None)
    if needs_stun(invitation):
        try:
            own_hosts[Distance.IPV4] = await _find_outside_host(network)
        except Problem:
            if not own_hosts:
                raise
    return list(own_hosts.values())


def make_reply(invitation: Invitation, key: bytes, hosts: list[str], network: NetworkConfig) -> str:
    packed = tuple(ip_address(host).packed for host in hosts)
    # A rendezvous has ports of its own, so it also works for a node that listens on no fixed one.
    port = find_outward_port(network.listen) or find_outward_port(NetworkConfig().listen)
    reply = JoinReply(PrivateKey(invitation.seed).public, key, packed, port)
    return format_reply(reply, invitation.network)


def _find_inviter_hosts(invitation: Invitation) -> dict[Distance, str]:
    return find_internet_hosts(contact.address for contact in invitation.contacts)


def _find_own_hosts() -> dict[Distance, str]:
    """This machine's first public IPv4 and IPv6 address, as far as it has them."""
    hosts = {find_host_distance(host): host for host in reversed(list_hosts())}
    return {
        distance: hosts[distance]
        for distance in (Distance.IPV4, Distance.IPV6)
        if distance in hosts
    }


async def _find_outside_host(network: NetworkConfig) -> str:
    from node.network.router.stun import ask_servers  # loads a library

    if not network.stun:
        raise Problem(
            "unreachable",
            "this machine does not know its outside address",
            remedy=f"run this again with --stun, so that both sides dial at once; or {WAYS_OUT}",
        )
    try:
        outside = await ask_servers(network.stun_servers)
    except Problem as problem:
        problem.remedy += f"; or {WAYS_OUT}"
        raise
    if outside.nat == "changes-ports":
        raise Problem(
            "unreachable",
            "your router changes ports, so the inviter cannot dial this machine either",
            remedy=WAYS_OUT,
        )
    return outside.host
