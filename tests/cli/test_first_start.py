"""A node that is set up by its environment alone. Its network has one member, so that `start` ends
once the home is made."""

import stat

import pytest

from node.home.folder import Home
from node.problem import Problem
from tests.cli.people import Person

ENDS = ("single-member", "start")
STRANGER = {
    "ECONODE_FOUNDERS": "village=127.0.0.1:4701,127.0.0.1:4702",
    "ECONODE_NETWORK_ANNOUNCE": "127.0.0.1:4703",
    "ECONODE_INVITATION_FILE": "/nowhere/econode-4",
}


def read_mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_key_genesis_and_configuration_make_a_home(person, founded):
    told = {
        "ECONODE_KEY_FILE": str(founded / "node.key"),
        "ECONODE_GENESIS": (founded / "genesis.json").read_text(),
        "ECONODE_CONFIG": '[log]\nlevel = "error"\n',
    }
    person.fail(*ENDS, **told)
    assert person.do("id") == Person(founded).do("id", ECONODE_NETWORK_LISTEN="0.0.0.0:4710")
    assert (person.home / "config.toml").read_text() == told["ECONODE_CONFIG"]
    assert read_mode(person.home / "node.key") == 0o600
    person.fail(*ENDS, **told | {"ECONODE_CONFIG": "[log]\n"})
    assert (person.home / "config.toml").read_text() == "[log]\n"


def test_a_key_that_is_made_is_sealed_with_the_pass_phrase(person):
    person.fail("no-founder", "start", ECONODE_PASSPHRASE="open sesame", **STRANGER)
    assert Home(person.home).load_key(lambda: "open sesame")
    with pytest.raises(Problem, match="pass phrase"):
        Home(person.home).load_key(lambda: None)


def test_another_key_than_the_homes_is_refused(founder, tmp_path):
    other = Person(tmp_path / "other")
    other.do("init")
    key = (other.home / "node.key").read_text()
    error = founder.fail("other-key", "start", ECONODE_KEY=key)
    assert error["where"] == "ECONODE_KEY or ECONODE_KEY_FILE"


def test_what_a_volume_opened_to_a_group_is_closed_again(founder):
    secrets = [founder.home / name for name in ("node.key", "api.token")]
    for path in secrets:
        path.chmod(0o660)
    founder.fail(*ENDS)
    assert [read_mode(path) for path in secrets] == [0o600, 0o600]
    secrets[0].chmod(0o644)
    founder.fail("readable-secret", "start")


def test_a_pass_phrase_comes_from_a_file(person, tmp_path, monkeypatch):
    path = tmp_path / "passphrase"
    path.write_text("open sesame\n")
    person.do("init", "--seal", ECONODE_PASSPHRASE_FILE=str(path))
    monkeypatch.setenv("ECONODE_PASSPHRASE_FILE", str(path))
    assert Home(person.home).load_key().public == Home(person.home).load_public_key()
    path.write_text("close sesame\n")
    with pytest.raises(Problem, match="does not open"):
        Home(person.home).load_key()


@pytest.mark.parametrize(
    ("type_", "told"),
    [
        ("unreadable", {"ECONODE_GENESIS_FILE": "/nowhere/genesis.json"}),
        ("given-twice", {"ECONODE_KEY": "x", "ECONODE_KEY_FILE": "/nowhere"}),
        ("invalid-key", {"ECONODE_KEY": "x"}),
        ("invalid-genesis", {"ECONODE_GENESIS": "{}"}),
        ("invalid-invitation", {"ECONODE_INVITATION": "econode2-x"}),
        ("invalid-founders", {"ECONODE_FOUNDERS": "village"}),
        ("no-home", {}),
    ],
)
def test_what_cannot_be_used_is_named(person, type_, told):
    assert person.fail(type_, "start", **told)["remedy"]


def test_whoever_is_no_founder_needs_an_invitation(person):
    error = person.fail("no-founder", "start", **STRANGER)
    assert "econode invite" in error["remedy"]
