"""A launchd agent is written, loaded and removed, with a stand-in for launchctl."""

import plistlib

import pytest

from node.membership.invitations.commands.launchd import LaunchdAgent
from node.problem import Problem

LAUNCHCTL = """#!/bin/sh
case $1 in
print) /bin/cat "$HOME/loaded" ;;
bootstrap) ! /bin/rm "$HOME/stopping" || exit 5
    [ ! -e "$HOME/loaded" ] && /bin/cp "$3" "$HOME/loaded" ;;
bootout) /bin/rm "$HOME/loaded"; : >"$HOME/stopping" ;;
esac
"""


@pytest.fixture
def agent(tmp_path, monkeypatch):
    (tmp_path / "launchctl").write_text(LAUNCHCTL)
    (tmp_path / "launchctl").chmod(0o755)
    for name in ("HOME", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))
    agent = LaunchdAgent("econode")
    agent.write(tmp_path)
    agent.start()
    return agent


def test_a_restart_loads_the_old_and_the_new_settings(agent, tmp_path, monkeypatch):
    for name in ("UV_INDEX", "https_proxy", "ECONODE_PASSPHRASE"):
        monkeypatch.setenv(name, "<a&b>")
        agent.write(tmp_path)
        monkeypatch.delenv(name)
    agent.start()
    loaded = plistlib.loads((tmp_path / "loaded").read_bytes())
    kept = {name for name, value in loaded["EnvironmentVariables"].items() if value == "<a&b>"}
    assert kept == {"UV_INDEX", "https_proxy"}
    assert loaded["ProgramArguments"][-3:] == ["start", "--home", str(tmp_path)]
    assert agent.path.stat().st_mode & 0o777 == 0o600


def test_a_stopped_agent_stays_until_it_is_removed(agent, tmp_path):
    agent.stop()
    assert not (tmp_path / "loaded").exists()
    assert agent.path.exists()
    agent.remove()
    assert not agent.path.exists()


@pytest.mark.parametrize(("code", "has_failed"), [("(never exited)", False), ("1", True)])
def test_a_failed_start_is_noticed(agent, tmp_path, code, has_failed):
    (tmp_path / "loaded").write_text(f"last exit code = {code}")
    assert agent.has_failed() == has_failed


def test_a_damaged_file_is_reported(agent, tmp_path):
    agent.path.write_bytes(agent.path.read_bytes()[:200])
    with pytest.raises(Problem, match="damaged"):
        agent.write(tmp_path)
