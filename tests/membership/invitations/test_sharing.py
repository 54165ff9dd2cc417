"""What the owner's choice to share does to a home, and the address that partners get."""

import socket
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from node.commands.admin.home import make_files
from node.home import addresses
from node.home.built_in import FILE_STATS, NATIVE, add_offers
from node.home.config_edits import set_key
from node.home.config_file import load_config
from node.home.folder import Home
from node.membership.invitations.commands import sharing
from node.membership.invitations.commands.sharing import describe_sharing, settle_sharing
from tests.cli.people import Person


@pytest.fixture
def home(tmp_path):
    make_files(Home(tmp_path), [], seal=False)
    return Home(tmp_path)


def choose(home, share, buyers=None):
    settle_sharing(home, share, buyers, may_ask=False)
    return {each.name: each.buyers for each in load_config(home.config_path).capability}


def test_sharing_is_kept_narrowed_and_ended(home, monkeypatch):
    monkeypatch.setattr("node.native.fitness.check_fitness", lambda _: None)
    before, friend = home.config_path.read_text(), home.load_peer_id()
    assert choose(home, None) == {}
    assert not home.asked_path.exists()
    assert choose(home, True) == choose(home, None) == {"native": ("all",)}
    assert "may start processes and this system's programs" in describe_sharing(home)
    assert choose(home, True, friend) == choose(home, True) == {"native": (friend,)}
    assert choose(home, False) == {}
    assert home.config_path.read_text().strip() == before.strip()
    choose(home, True)
    add_offers(home.config_path, [FILE_STATS])
    assert choose(home, False) == {"file-stats": None}


@pytest.mark.parametrize(("before", "after"), [("ask", "on"), ("off", "off")])
def test_sharing_includes_commands_unless_they_were_refused(home, monkeypatch, before, after):
    monkeypatch.setattr("node.native.fitness.check_fitness", lambda _: None)
    set_key(home.config_path, "sharing", "commands", before)
    choose(home, True)
    assert load_config(home.config_path).sharing.commands == after


@pytest.mark.parametrize("answer", [True, False])
def test_an_earlier_sharer_is_asked_until_it_answers(home, monkeypatch, answer):
    def settle(share=None, *, is_attended):
        monkeypatch.setattr(sharing, "is_attended", lambda: is_attended)
        settle_sharing(home, share, None, may_ask=True)
        return load_config(home.config_path).capability[0].programs

    answers = [None, None, answer, not answer]  # about programs, then about commands
    monkeypatch.setattr(sharing, "ask_before_start", lambda *_, has_run: answers.pop(0))
    add_offers(home.config_path, [replace(NATIVE, buyers=("all",), programs=None)])
    assert settle(True, is_attended=False) is None
    assert [settle(is_attended=True) for _ in range(3)] == [None, answer, answer]
    assert ("programs" in describe_sharing(home)) == answer
    assert load_config(home.config_path).sharing.commands == ("off" if answer else "on")


def test_a_machine_without_the_extra_says_why_and_is_asked_later(home, monkeypatch, capsys):
    monkeypatch.setattr("node.machine.installation.find_spec", lambda _: None)
    assert choose(home, True) == {}
    assert "the extra `native` is not installed" in capsys.readouterr().err
    assert not home.asked_path.exists()


@pytest.mark.parametrize(
    "words",
    [
        ("up", "--buyers", "all"),
        ("up", "--share", "--buyers", "nobody"),
        ("up", "--address", "0.0.0.0:4710"),
        ("up", "--listen", "127.0.0.1:0"),
    ],
)
def test_bad_options_make_no_home(tmp_path, words):
    person = Person(tmp_path / "home")
    assert person.run(*words).code in (1, 2)
    assert person.list_files() == {}


def test_without_a_default_route_an_interface_is_named(monkeypatch):
    def refuse(*_):
        raise OSError("Network is unreachable")

    found = ("127.0.0.1", ("fe80::1", 0, 2), "169.254.0.9", "10.1.2.3")
    adapter = SimpleNamespace(ips=[SimpleNamespace(ip=each) for each in found])
    monkeypatch.setattr("ifaddr.get_adapters", lambda: [adapter])
    monkeypatch.setattr(socket.socket, "connect", refuse)
    assert addresses.find_dialable("/ip4/0.0.0.0/tcp/1") == "/ip4/10.1.2.3/tcp/1"
    assert addresses.find_dialable("/ip6/::/tcp/1") == "/ip6/::1/tcp/1"
