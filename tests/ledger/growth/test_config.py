"""A consent by which nothing could happen is refused when the configuration is read."""

import pytest

from devnet.sim.market.parties.plan import make_key
from identity.keys import compute_peer_id
from node.home.config_file import load_config, render_config
from node.problem import Problem

PEERS = [compute_peer_id(make_key(f"spare{number}")) for number in range(4)]


def load(tmp_path, **values):
    path = tmp_path / "config.toml"
    path.write_text(render_config({("growth", key): value for key, value in values.items()}))
    return load_config(path, {}).growth


def test_a_new_home_has_consented_to_nothing(tmp_path):
    growth = load(tmp_path)
    assert (growth.serve, growth.work, growth.buy, growth.credits_max) == (False, False, False, 0)


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ({"peers": ["nobody"]}, "growth.peers"),
        ({"peers": PEERS[:3], "buy": True, "credits_max": 1}, "at least 4 peers, got 3"),
        ({"peers": PEERS[:2] * 2, "serve": True}, "at least 3 peers, got 2"),
        ({"peers": PEERS, "buy": True}, "credits_max of at least 1, got 0"),
        ({"peers": PEERS, "work": True, "credits_max": 19_999}, "at least 20000, got 19999"),
    ],
)
def test_a_useless_consent_is_refused_with_its_line(tmp_path, values, said):
    with pytest.raises(Problem) as raised:
        load(tmp_path, **values)
    assert said in raised.value.detail
    assert "line" in raised.value.where
