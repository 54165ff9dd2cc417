"""A restore suspends every kind of right, also those that need special hardware or servers."""

from types import SimpleNamespace

import pytest

from identity.keys import compute_peer_id
from node.home.config_file import load_config
from node.home.config_sharing import GRANT_KEYS, SharingConfig
from node.sharing.unconfirmed import mark_unconfirmed, suspend_rights
from tests.membership.machines.test_roster import KEYS

ME = KEYS["a"].public
PEER = compute_peer_id(KEYS["b"].public)


@pytest.mark.parametrize(
    "line",
    [
        "",
        *(f'{key} = ["{PEER}"]' for key in ("trusted", *GRANT_KEYS)),
        f'folders = ["{PEER}:data=/data"]',
        "index_for_all = true",
        f'[[model_server]]\nurl = "http://127.0.0.1:1/v1"\nbuyers = ["{PEER}"]',
    ],
)
def test_a_home_waits_exactly_if_it_gives_a_right(tmp_path, line):
    home = SimpleNamespace(
        path=tmp_path,
        config_path=tmp_path / "config.toml",
        unconfirmed_path=tmp_path / "mark",
        load_public_key=lambda: ME,
    )
    home.config_path.write_text(f"[sharing]\n{line}\n")
    mark_unconfirmed(home)
    assert home.unconfirmed_path.exists() == bool(line)
    config = load_config(home.config_path, environment={})
    assert suspend_rights(config, config.sharing, ME) == SharingConfig(
        blocked=(PEER,) * (PEER in line)
    )
