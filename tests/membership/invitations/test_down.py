"""`econode down` goes by the home's lock when the node ends before it answers."""

from unittest.mock import MagicMock

import pytest

from econode.client.decoding import convert_error
from econode.errors import NoAnswer
from node.home.folder import Home
from node.membership.invitations.commands import service
from node.problem import Problem


def test_a_lost_response_fails_only_if_the_node_runs_on(tmp_path, monkeypatch):
    home, client = Home(tmp_path), MagicMock()
    client.shutdown.side_effect = convert_error(NoAnswer("the response was lost", "", None))
    client.__exit__.return_value = False
    monkeypatch.setattr("node.commands.running.find_node", lambda _: client)
    monkeypatch.setattr(service, "_STOP_SECONDS_MAX", 0)
    with home.lock(), pytest.raises(Problem) as raised:
        service._stop(home, drains=False, is_confirmed=True)
    assert raised.value.type == "home-in-use"
    assert service._stop(home, drains=False, is_confirmed=True)
