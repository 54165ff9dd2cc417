"""Capabilities that come with the program, in a config.toml that somebody wrote before."""

import stat

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.home.built_in import FILE_STATS, add_offers, list_new_offers, price_offers
from node.home.config_file import load_config
from node.home.credits import FOUNDER_BOND, FOUNDER_FREE, choose_credits
from node.home.folder import Home
from node.problem import Problem
from protocols.genesis import Genesis, Member

OWN = '[[capability]]\nname = "count"\nkind = "command"\ntarget = ["wc"]\n'


def test_an_offer_is_added_once_to_what_is_there(tmp_path):
    path = tmp_path / "config.toml"
    path.write_text(OWN)
    path.chmod(0o600)
    offers = list_new_offers(path, [FILE_STATS.name, "count", FILE_STATS.name])
    add_offers(path, offers)
    assert [each.name for each in load_config(path).capability] == ["count", FILE_STATS.name]
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert list_new_offers(path, [FILE_STATS.name]) == []


@pytest.mark.parametrize(
    ("text", "type_"),
    [
        ("[agent]\nenabled = false\n", "agent-disabled"),
        ('capability = [{name = "a", kind = "command", target = ["wc"]}]\n', "already-configured"),
    ],
)
def test_a_configuration_that_takes_no_offer_stays_as_it_is(tmp_path, text, type_):
    path = tmp_path / "config.toml"
    path.write_text(text)
    with pytest.raises(Problem) as refused:
        add_offers(path, list_new_offers(path, [FILE_STATS.name]))
    assert (refused.value.type, path.read_text()) == (type_, text)


@pytest.mark.parametrize(("semantics", "price", "invited"), [(4, 5, 1_500), (5, None, 26_000)])
def test_what_a_newcomer_asks_and_gets(semantics, price, invited, tmp_path):
    founder = Member(compute_peer_id(PrivateKey(bytes(32)).public), "", FOUNDER_BOND, FOUNDER_FREE)
    genesis = Genesis(name="village", created_ms=1, members=(founder,), semantics=semantics)
    home = Home(tmp_path / "home")
    home.make_folder()
    home.write_genesis(genesis)
    assert [each.price_base for each in price_offers([FILE_STATS], home)] == [price]
    assert choose_credits(genesis) == invited
