"""Chooses this node's standalone relays: the owner's, or else those that members use.

A founder also tells its relays which keys are accounts.
"""

from collections.abc import Iterator
from itertools import islice

from identity import schema
from node.home.addresses import parse_relay
from node.machine.beat import await_beat
from node.network.links.circuit import read_circuit
from node.network.links.relay_accounts import LISTED_ACCOUNTS_MAX, AccountList
from node.place import NodeContext

POLL_SECONDS = 2.0
_ADOPTED_RELAYS_MAX = 2


class RelayChoice:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._relays = node.transport.reach.standalone
        self._relays.set_wanted(dict(map(parse_relay, node.config.network.relays)))

    async def run(self) -> None:
        node = self._node
        is_founder = node.key.public in node.genesis.get_member_keys()
        adopts_relays = not node.config.network.relays
        while adopts_relays or is_founder:
            if adopts_relays:
                adopted = sorted(self._list_member_relays())[:_ADOPTED_RELAYS_MAX]
                self._relays.set_wanted(dict(adopted))
            if is_founder and self._relays.wanted:
                self._relays.set_accounts(self._list_accounts())
            await await_beat(POLL_SECONDS)

    def _list_accounts(self) -> AccountList:
        """The network's accounts. This node and the members come first, since the list is cut."""
        node = self._node
        keys = [node.key.public, *node.main.committee.members]
        for place in node.places.values():
            keys += islice(place.chain.state.stake.accounts(), LISTED_ACCOUNTS_MAX)
        distinct = tuple(dict.fromkeys(keys))
        return AccountList(schema.encode(node.genesis), distinct[:LISTED_ACCOUNTS_MAX])

    def list_warnings(self) -> Iterator[str]:
        for relay, error in self._relays.errors.items():
            if address := self._relays.wanted.get(relay):
                yield (
                    f"the relay at {address} cannot be used: {error}; its operator runs"
                    f" `econode relay {self._node.network.hex()}`"
                )
        for relay, error in self._relays.list_errors.items():
            if relay not in self._relays.errors and (address := self._relays.wanted.get(relay)):
                yield (
                    f"the relay at {address} did not take the list of accounts, so other keys can"
                    f" use up its places: {error}; if it runs 0.4.0, its operator upgrades it"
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
