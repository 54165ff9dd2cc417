"""Who is asked for a delivered file, and what is said when nobody gives it."""

from types import SimpleNamespace

import pytest

from crdt.facts import Delivered
from identity.keys import PrivateKey, compute_peer_id
from node.extras.auctions.collector import fetch_delivery
from node.network.replication.blobs import BlobUnavailable
from node.problem import Problem

ME, SELLER, MEMBER, AWAY = (PrivateKey(bytes([n]) * 32).public for n in range(1, 5))
DELIVERED = Delivered(auction=bytes(32), winner=ME, party=SELLER, blob=bytes(32), note="")


class Asked:
    """A place whose links reach some peers, of which some hold the file."""

    def __init__(self, linked, holders, here=False):
        self.asked = []
        self._holders = holders
        links = [SimpleNamespace(peer=peer, connected=True) for peer in linked]
        self.node = SimpleNamespace(
            blobs=self,
            store=SimpleNamespace(has=lambda digest: here),
            transport=SimpleNamespace(links=lambda: links),
        )
        self.store = SimpleNamespace(store=self.node.store)
        self.committee = SimpleNamespace(members=(ME, MEMBER, AWAY))

    async def seek(self, digest, peer):
        self.asked.append(peer)
        if peer not in self._holders:
            raise BlobUnavailable("it does not hold it")
        return b"goods"


async def test_members_are_asked_after_the_seller():
    place = Asked([SELLER, MEMBER], [MEMBER])
    assert await fetch_delivery(place, DELIVERED) == b"goods"
    assert place.asked == [SELLER, MEMBER]


async def test_what_is_here_needs_no_link():
    assert await fetch_delivery(Asked([], [SELLER], here=True), DELIVERED) == b"goods"


async def test_who_was_tried_and_why_it_failed_is_told():
    with pytest.raises(Problem) as told:
        await fetch_delivery(Asked([MEMBER], []), DELIVERED)
    assert f"{compute_peer_id(SELLER)} (the seller): no connection to it" in told.value.detail
    assert f"{compute_peer_id(MEMBER)}: it does not hold it" in told.value.detail
    assert compute_peer_id(AWAY) not in told.value.detail
