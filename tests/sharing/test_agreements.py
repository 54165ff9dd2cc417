"""Who may read the owner's work, and which prices take a new yes."""

from types import SimpleNamespace

import pytest

from econode.exec.describe.options import Options
from econode.exec.place.auction import RankedBids, Ties
from econode.schemas.commands import CommandBid, CommandBids
from node.problem import Problem
from node.services import agreed_prices, readers
from node.services.agreed_prices import COMMANDS, FUNCTIONS, AgreedPrices, price_time
from node.services.readers import Readers

ME, BOB, CY, LAPTOP = (bytes([n]) * 32 for n in range(4))


@pytest.fixture
def node(tmp_path):
    key, home = SimpleNamespace(public=ME), SimpleNamespace(path=tmp_path)
    return SimpleNamespace(key=key, home=home, own_machines={LAPTOP})


def test_a_removed_partner_stays_off_the_list_whatever_speaks_for_it(node):
    listed = Readers(node)
    listed.introduce({BOB: "invited"})
    assert (listed.allows(BOB), listed.allows(CY)) == (True, False)
    listed.decide(BOB, is_allowed=False)
    listed.decide_for_everybody(True)

    listed = Readers(node)
    listed.introduce({BOB: "invited"})
    listed.follow_settings({BOB: "trusted"}, barred=frozenset())
    assert (listed.allows(BOB), listed.allows(CY)) == (False, True)


def test_a_lost_machine_reads_nothing_though_it_was_invited(node):
    listed = Readers(node)
    listed.introduce({LAPTOP: "invited"})
    listed.follow_settings({}, barred=frozenset([LAPTOP]))
    assert not listed.allows(LAPTOP)


@pytest.mark.parametrize("damage", [b"", b"{", b'{"format": 2}'])
def test_damaged_files_agree_to_nothing_and_are_left_alone(node, damage):
    paths = [node.home.path / name for name in (readers.FILE, agreed_prices.FILE)]
    for path in paths:
        path.write_bytes(damage)
    listed, prices = Readers(node), AgreedPrices(node)
    listed.introduce({BOB: "invited"})
    prices.note_purchase(BOB, COMMANDS, price_time(100))
    assert not listed.allows(BOB)
    assert "move it away" in prices.find_objection(BOB, COMMANDS, price_time(100))
    assert listed.list_alarms()
    with pytest.raises(Problem, match="cannot be read"):
        listed.decide(BOB, is_allowed=True)
    assert [path.read_bytes() for path in paths] == [damage, damage]


def test_small_steps_do_not_creep_past_ten_times_the_first_price(node):
    for rate in (100, 300, 900, 1_000):
        prices = AgreedPrices(node)
        prices.check(BOB, COMMANDS, price_time(rate))
        prices.note_purchase(BOB, COMMANDS, price_time(rate))
    with pytest.raises(Problem, match=r"is 1.1 credits a second, over ten times the agreed 0.1"):
        prices.check(BOB, COMMANDS, price_time(1_100))
    for seller, work in ((CY, COMMANDS), (BOB, FUNCTIONS)):
        prices.check(seller, work, price_time(1_100))


def test_a_yes_agrees_to_no_more_than_was_shown(node):
    prices = AgreedPrices(node)
    prices.note_purchase(BOB, COMMANDS, price_time(100))
    for rate in (2_000, 2_000_000):
        assert prices.find_objection(BOB, COMMANDS, price_time(rate))
    assert AgreedPrices(node).list_refused() == [(BOB, COMMANDS)]
    AgreedPrices(node).accept(BOB)
    prices = AgreedPrices(node)
    assert not prices.find_objection(BOB, COMMANDS, price_time(2_000))
    assert prices.find_objection(BOB, COMMANDS, price_time(2_000_000))


def test_free_work_at_first_agrees_to_the_default_price_only(node):
    prices = AgreedPrices(node)
    prices.note_purchase(BOB, FUNCTIONS, price_time(0))
    assert not prices.find_objection(BOB, FUNCTIONS, price_time(200, 5))
    assert prices.find_objection(BOB, FUNCTIONS, price_time(100_000))
    prices.note_purchase(BOB, "the model m", {"input": 0, "output": 7})
    assert "the agreed 0" in prices.find_objection(
        BOB, "the model m", {"input": 9_000, "output": 7}
    )


def test_a_seller_of_many_products_pushes_out_only_its_own_prices(node, monkeypatch):
    monkeypatch.setattr(agreed_prices, "ENTRIES_MAX", 4)
    prices = AgreedPrices(node)
    prices.note_purchase(BOB, COMMANDS, price_time(100))
    for number in range(9):
        prices.note_purchase(CY, f"the model {number}", {"output": 1})
    assert prices.find_objection(BOB, COMMANDS, price_time(9_000))


def make_bid(peer, **fields):
    return CommandBid(peer, None, "", cores=2, free_cores=2, idle_cores=2, **fields)


def list_usable(bids, known=(), **options):
    ranking = RankedBids(Options(argv=["true"], **options), CommandBids(tuple(bids)), Ties(known))
    return [bid.peer for bid in ranking.bids if not bid.obstacle]


def test_a_command_goes_to_a_stranger_only_by_a_yes_for_its_project():
    bids = [make_bid("cy", rate=0.01, reader="unlisted"), make_bid("bob", rate=0.1)]
    assert list_usable(bids) == ["bob"]
    assert list_usable(bids, is_confirmed=True) == ["bob", "cy"]
    assert list_usable(bids[:1], on="cy") == list_usable(bids[:1], known=["cy"]) == ["cy"]
    assert list_usable([make_bid("cy", reader="removed")], known=["cy"], is_confirmed=True) == []


def test_only_a_budget_stands_for_the_yes_to_a_price():
    bids = [make_bid("bob", too_dear="it asks 1,000 times the price")]
    assert list_usable(bids, is_confirmed=True, on="bob") == []
    assert list_usable(bids, budget=50) == ["bob"]
