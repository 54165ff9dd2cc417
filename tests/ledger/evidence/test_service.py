"""Submitting evidence, when another node's accusation is ordered first."""

from unittest.mock import AsyncMock, Mock

import pytest

from node.ledger.evidence import service
from node.problem import Problem
from node.schemas.refusals import explain_reason
from protocols.ledger.evidence import Evidence


async def accuse(monkeypatch, kind, reason):
    order = AsyncMock(side_effect=explain_reason(reason))
    monkeypatch.setattr(service, "order", order)
    place = Mock(**{"accuser.is_pending.return_value": False})
    told = Evidence(kind, bytes(16), b"one", b"other")
    await service.EvidenceService(Mock())._accuse(place, Mock(kind=kind), told)
    return order.await_count


@pytest.mark.parametrize(
    ("kind", "reason"), [("votes", "already_punished"), ("committee", "frozen")]
)
async def test_losing_the_race_to_a_peer_is_no_error(monkeypatch, kind, reason):
    assert await accuse(monkeypatch, kind, reason) == 1


async def test_another_refusal_is_reported(monkeypatch):
    with pytest.raises(Problem) as refused:
        await accuse(monkeypatch, "votes", "no_evidence")
    assert refused.value.type == "no-evidence"
