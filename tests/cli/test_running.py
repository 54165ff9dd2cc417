"""Commands that change a node wait while it starts, and say so on a terminal."""

from contextlib import ExitStack

import pytest

from node.commands import running
from node.home.folder import Home
from node.problem import Problem


@pytest.mark.parametrize("is_terminal", [True, False])
def test_a_long_wait_for_the_node_is_explained_once(tmp_path, monkeypatch, capsys, is_terminal):
    home = Home(tmp_path)
    attempts = []

    def connect(_):
        attempts.append(home)
        if len(attempts) == 4:
            starting_node.close()
        raise Problem("not-running", "no node responds")

    monkeypatch.setattr(running, "connect", connect)
    monkeypatch.setattr(running, "_SILENT_SECONDS", 0)
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal)
    with ExitStack() as starting_node:
        starting_node.enter_context(home.lock())
        assert running.find_node(home) is None
    assert capsys.readouterr().err.count("waiting for the node to start") == is_terminal
