"""Lists the other owners' nodes, and says in plain words what each offers."""

import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Literal

from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.calls.listings.service import Listings
from node.membership.names.service import Naming
from node.models.shelf import Shelf
from node.network.peers.presence import PeerPresence
from node.place import NodeContext
from node.schemas.status import Partner, PartnerList
from node.scripts import python, wasm
from node.services.direct_sellers import is_committee_unavailable
from node.sharing.blocking import AccountBlocks

SHOWN_MAX = 32
_WORDS = {
    CAPABILITY: "Python functions",
    ACCEPTED_CAPABILITY: "Python functions",
    python.NAME: "Python scripts",
    wasm.NAME: "WebAssembly programs",
}


def describe_offers(capabilities: Iterable[str], models: Iterable[str] = ()) -> tuple[str, ...]:
    """Describe capabilities and models, given by name, in words for a person."""
    descriptions = [_WORDS.get(name, f'tasks "{name}"') for name in sorted(capabilities)]
    return tuple(dict.fromkeys([*descriptions, *(f"model {name}" for name in sorted(models))]))


def order_by_name(name: str | None) -> tuple[bool, str]:
    """A key that puts node-2 before node-10, and machines without a name last."""
    return not name, re.sub("[0-9]+", lambda digits: digits[0].zfill(20), (name or "").casefold())


class PartnerService:
    def __init__(self, node: NodeContext) -> None:
        self._node = node

    def list_models(self) -> dict[bytes, list[str]]:
        """The names of the models that each other node sells."""
        models = defaultdict[bytes, list[str]](list)
        for name, listings in self._node.services[Shelf].list_others(afresh=True).items():
            for listing in listings:
                models[listing.seller].append(name)
        return dict(models)

    def describe(self, limit: int = SHOWN_MAX) -> PartnerList:
        """List up to `limit` partners: running ones first, sellers before buyers, then by name."""
        node = self._node
        models = self.list_models()
        shelf = node.services[Shelf]
        if is_committee_unavailable(node.main):
            offered = node.services[Listings].list_offers()
            offered[node.key.public] = node.services[SoldCapabilities].list_offered()
        else:  # unlike a listing, the ledger shows a seller's pause
            offered = dict(node.main.chain.state.offers())
            listed = node.services[Listings].list_offers() if node.own_machines else {}
            offered |= {key: listed[key] for key in node.own_machines & listed.keys()}
        connections = node.transport.list_connected()
        online = node.services[PeerPresence].list_online()
        known = {*node.logs.directory.get_authors(), *node.main.committee.members}
        known |= {key for key in offered if offered[key]}
        known.discard(node.key.public)

        def list_offers(key: bytes, models: Iterable[str]) -> tuple[str, ...]:
            return describe_offers((offer.name for offer in offered.get(key, ())), models)

        def rank(key: bytes) -> tuple[bool, bool]:
            return key not in online, not (key in models or offered.get(key))

        def describe_one(key: bytes) -> Partner:
            peer = compute_peer_id(key)
            is_blocked = node.services[AccountBlocks].is_blocked(key)
            offers = list_offers(key, models.get(key, ()))
            link: Literal["direct", "relayed"] | None = None
            if key in connections:
                link = "relayed" if connections[key].muxed_conn.relay else "direct"
            return Partner(peer, names.get(peer), key in online, offers, is_blocked, link)

        names = node.services[Naming].list_shown()
        # A machine chooses its own name, so names must not decide who is left out.
        shown = sorted(sorted(known), key=rank)[:limit]
        shown.sort(key=lambda key: (rank(key), order_by_name(names.get(compute_peer_id(key)))))
        partners = map(describe_one, shown)
        return PartnerList(tuple(partners), len(known), list_offers(node.key.public, shelf.own))
