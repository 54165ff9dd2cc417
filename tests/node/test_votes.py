"""Votes about members where the network follows older rules."""

from types import SimpleNamespace

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.problem import Problem
from node.services.votes import VoteService


@pytest.mark.parametrize("semantics", [1, 2])
async def test_older_rules_are_named_with_the_way_to_newer_ones(semantics):
    place = SimpleNamespace(name="main", committee=SimpleNamespace(semantics=semantics))
    service, member = VoteService(place), compute_peer_id(PrivateKey(bytes(32)).public)
    for ask in (lambda: service.vote(member, None), lambda: service.take_place(member)):
        with pytest.raises(Problem, match=f"follows version {semantics}") as refused:
            await ask()
        assert "econode upgrade" in refused.value.remedy
