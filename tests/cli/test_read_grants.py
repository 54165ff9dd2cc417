"""`econode peers --grant --read` refuses folders of keys, and warns of other secrets."""

import pytest

from identity.keys import compute_peer_id
from node.commands.peers.rights import grant_rights
from node.problem import Problem
from tests.pbft.world import make_keys


@pytest.fixture
def grant(founder):
    peer = compute_peer_id(make_keys(1)[0].public)
    return lambda folder: grant_rights(peer, [], [f"data={folder}"], founder.home, as_json=True)


@pytest.mark.parametrize(
    ("name", "content", "is_secret"),
    [
        ("backup/.ssh/config", "", True),
        ("deep/notes", "-----BEGIN PRIVATE KEY-----", True),
        ("tokenizer.json", "{}", False),
    ],
)
def test_secrets_in_the_folder_are_named(grant, tmp_path, capsys, name, content, is_secret):
    path = tmp_path / "data" / name
    path.parent.mkdir(parents=True)
    path.write_text(content)
    grant(tmp_path / "data")
    assert ("may hold secrets" in capsys.readouterr().err) == is_secret


@pytest.mark.parametrize("name", [".ssh", ".ssh/old", "link", ".aws"])
def test_a_folder_of_keys_is_refused(grant, tmp_path, name):
    (tmp_path / ".ssh/old").mkdir(parents=True)
    (tmp_path / "link").symlink_to(".ssh")
    (tmp_path / "dotfiles").mkdir()
    (tmp_path / ".aws").symlink_to("dotfiles")
    with pytest.raises(Problem, match="holds keys"):
        grant(tmp_path / name)


@pytest.mark.parametrize("name", [".config/gcloud", ".config", ".local", ".local/share/keyrings"])
def test_folders_with_logins_are_refused(grant, tmp_path, name):
    (tmp_path / name).mkdir(parents=True)
    with pytest.raises(Problem, match="holds keys"):
        grant(tmp_path / name)
