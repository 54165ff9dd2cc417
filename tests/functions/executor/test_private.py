"""Dotfiles, keys and secrets stay on the buyer's machine, unless it names them."""

from pathlib import Path

import pytest

from econode.errors import Error
from econode.functions.capture.offer_listing import list_offered
from econode.functions.capture.offer_rules import make_offer_rules
from econode.project.environment_secrets import Secrets

OFFERED = ["data", "data/a.csv", "data/tokens.txt", "keywords.txt", "same.csv"]
PRIVATE = [
    *(".env", ".git/config", "data/.cache/x", "id_rsa", "server.pem", "credentials.json"),
    *("client_secret_1.json", "prod.env", "token.json", "venv/pyvenv.cfg", "venv/data.csv"),
    *("home/node.key", "home/ledger.sqlite3", "econode-results/1/x", "../outside.txt"),
]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    for name in (*OFFERED[1:-1], *PRIVATE):
        (path := tmp_path / "program" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text("x")
    monkeypatch.chdir(tmp_path / "program")
    links = {"same.csv": "data/a.csv", "out.txt": "../outside.txt", "up": "..", "e.txt": ".env"}
    for name, target in links.items():
        Path(name).symlink_to(target)


def test_a_folder_is_offered_without_what_is_private():
    rules = make_offer_rules(".")
    assert sorted(list_offered(rules).entries) == OFFERED
    names = [*OFFERED, *PRIVATE, "out.txt", "up/outside.txt", "e.txt"]
    assert [x for x in names if rules.is_offered(str(Path(x).absolute()))] == OFFERED


def test_what_is_named_is_offered():
    listed = list_offered(make_offer_rules([".env", "data/.cache", Path("out.txt")])).entries
    assert sorted(listed) == [".env", "data", "data/.cache", "data/.cache/x", "out.txt"]


def test_a_wrong_option_is_refused_at_once():
    with pytest.raises(ValueError, match="within the working folder"):
        make_offer_rules("..")
    with pytest.raises(FileNotFoundError):
        make_offer_rules(["data", "absent"])


def test_too_many_files_are_refused(monkeypatch):
    monkeypatch.setattr("econode.formats.folder_listing.ENTRIES_MAX", 4)
    with pytest.raises(Error, match="more than 4 files"):
        list_offered(make_offer_rules("."))


@pytest.mark.parametrize(
    ("name", "value", "is_secret"),
    [
        ("OPENAI_API_KEY", "sk-abcdefgh", True),
        ("db_password", "correct horse", True),
        ("PGPASSWORD", "correct horse", True),
        ("DATABASE_URL", "postgres://ann:pw@host/db", True),
        ("STRIPE", "sk_live_4eC39HqLyjWDarjtT1zdp7dc", True),
        ("AWS_SECRET_ACCESS_KEY", "/JalrXUtnFEMI/K7MDENG/bPxRfiCY", True),
        ("SSH_AUTH_SOCK", "/tmp/agent.1234", False),
        ("MODEL", "bert-base-uncased", False),
        ("TOKENIZERS_PARALLELISM", "disabled", False),
        ("USE_TOKEN", "true", False),
        ("API_URL", "https://example.org/v1", False),
    ],
)
def test_secrets_are_told_from_settings(name, value, is_secret):
    data = f"Bearer {value}.".encode()
    assert Secrets({name: value}).find(data) == name * is_secret
    assert Secrets({name: value, "COPY": value}, [name]).find(data) == ""
