"""Making an invitation whose payment ends with an error."""

from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from identity.keys import PrivateKey
from node.membership.invitations import service
from node.problem import Problem


@pytest.mark.parametrize("is_paid", [False, True])
async def test_an_invitation_is_forgotten_only_if_it_holds_no_credits(monkeypatch, is_paid):
    node, book = MagicMock(key=PrivateKey(bytes(32))), AsyncMock()
    node.services.__getitem__.return_value = book
    node.main.chain.state.parameters.operation_fee = 1
    node.main.chain.state.stake.has.side_effect = [False, is_paid]
    monkeypatch.setattr(service, "_list_contacts", Mock())
    monkeypatch.setattr(service, "order", AsyncMock(side_effect=Problem("outcome-unknown", "lost")))
    with pytest.raises(Problem, match="lost"):
        await service.InvitationService(node).make(
            Mock(credits=100, member=False, seat=False, machines=0), None
        )
    assert book.forget.await_count == (0 if is_paid else 1)
