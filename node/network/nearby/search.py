"""Lists the Econode nodes on the local network, for a machine that has joined no network yet."""

from contextlib import suppress

import trio
from zeroconf import DNSIncoming

from identity.errors import InvalidBytes
from node.network.nearby.group import MulticastGroup
from node.network.nearby.packets import list_statements, write_question
from node.network.nearby.places import is_near, list_places
from protocols.network.presence import Presence, read_presence

SEARCH_SECONDS = 3.0
ASK_SECONDS = 1.0  # interval between queries
NODES_MAX = 1_000


async def find_nodes() -> dict[bytes, Presence]:
    """The announcements of the nodes on this machine's private networks, by key.

    Raises OSError if multicast cannot be used.
    """
    nodes: dict[bytes, Presence] = {}
    interfaces = list_places()
    if not interfaces:
        await trio.lowlevel.checkpoint()
        raise OSError("this machine has no address of a private network")

    async def listen() -> None:
        while len(nodes) < NODES_MAX:
            for statement in list_statements(DNSIncoming(await group.hear())):
                with suppress(InvalidBytes):
                    peer, presence = read_presence(statement)
                    if any(is_near(address, interfaces) for address in presence.addresses):
                        nodes[peer] = presence

    with MulticastGroup(interfaces) as group, trio.move_on_after(SEARCH_SECONDS):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(listen)
            while True:
                await group.say(write_question())
                await trio.sleep(ASK_SECONDS)
    return nodes
