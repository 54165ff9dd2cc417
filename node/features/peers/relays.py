"""Chooses this node's standalone relays: the owner's, or else those that members use."""

from collections.abc import Iterator

from node.home.addresses import parse_relay
from node.links.circuit import read_circuit
from node.machine.beat import await_beat
from node.place import NodeContext

POLL_SECONDS = 2.0
_ADOPTED_RELAYS_MAX = 2


class RelayChoice:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._relays = node.transport.reach.standalone
        self._relays.set_wanted(dict(map(parse_relay, node.config.network.relays)))

    async def run(self) -> None:
        while not self._node.config.network.relays:
            self._relays.set_wanted(dict(sorted(self._list_member_relays())[:_ADOPTED_RELAYS_MAX]))
            await await_beat(POLL_SECONDS)

    def list_warnings(self) -> Iterator[str]:
        for relay, error in self._relays.errors.items():
            if address := self._relays.wanted.get(relay):
                yield (
                    f"the relay at {address} cannot be used: {error}; its operator runs"
                    f" `econode relay {self._node.network.hex()}`"
                )

    def _list_member_relays(self) -> set[tuple[bytes, str]]:
        """The relays in the addresses of the members ranked before this node: founders first, then
        by key. Without that order, members would copy from each other and keep a relay for ever."""
        node = self._node
        founders = node.genesis.get_member_keys()
        used: set[tuple[bytes, str]] = set()
        for member in dict.fromkeys([*founders, *sorted(node.main.committee.members)]):
            if member == node.key.public:
                break
            if entry := node.addresses.get(member):
                used.update(filter(None, map(read_circuit, entry.addresses)))
        # A standalone relay, unlike a node, has neither an account nor an address record.
        return {
            (relay, address)
            for relay, address in used
            if not node.is_account(relay) and not node.addresses.get(relay)
        }
