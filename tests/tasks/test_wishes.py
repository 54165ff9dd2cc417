"""Which wishes count, and what they can cost a seller."""

from types import SimpleNamespace

import pytest

from crdt.items import Data
from identity.keys import PrivateKey
from node.problem import Problem
from node.tasks.wishes import board
from node.tasks.wishes.wisher import Wisher
from protocols.tasks.wishes import (
    LIFE_MS_MAX,
    WISHES,
    WISHES_MAX,
    OnDemandOffer,
    Wish,
    encode_wishes,
    find_objection,
)
from tests.ledger.peer_logs import PeerLogs

HERE, NOW, MINUTE = b"c" * 16, 10**9, 60_000
ME, POOR, RICH = (PrivateKey(bytes([n]) * 32).public for n in range(3))
WISH = Wish(HERE, "ocr", "", 20)


@pytest.fixture
def place():
    node = SimpleNamespace(logs=PeerLogs(ME), key=SimpleNamespace(public=ME))
    stake = SimpleNamespace(get=lambda key, _: 100 * (key == RICH))
    chain = SimpleNamespace(state=SimpleNamespace(stake=stake))
    node.main = SimpleNamespace(id=HERE, node=node, chain=chain, estimate_agreed_ms=lambda: NOW)
    return node.main


@pytest.mark.parametrize(
    "value",
    [
        b"\xff",
        encode_wishes([WISH], NOW),
        encode_wishes([WISH], NOW + LIFE_MS_MAX + 1),
        encode_wishes([WISH] * (WISHES_MAX + 1), NOW + 1),
        encode_wishes([Wish(b"d" * 16, "ocr", "", 20)], NOW + 1),
        encode_wishes([Wish(HERE, "os:system", "", 20)], NOW + 1),
    ],
    ids=["nonsense", "expired", "endless", "many", "elsewhere", "no-name"],
)
def test_a_bad_list_is_ignored_and_hides_no_other(place, value):
    place.node.logs.append(RICH, Data(*WISHES, value))
    place.node.logs.append(POOR, Data(*WISHES, encode_wishes([WISH], NOW + 1)))
    assert board.read_wishes(place) == [(POOR, WISH)]


def test_empty_accounts_crowd_out_no_buyer(place, monkeypatch):
    monkeypatch.setattr(board, "BUYERS_MAX", 1)
    for buyer in (ME, RICH, POOR):
        place.node.logs.append(buyer, Data(*WISHES, encode_wishes([WISH], NOW + 1)))
    assert board.read_wishes(place) == [(RICH, WISH)]


async def test_the_largest_list_is_readable_and_lasts_while_it_is_renewed(place, autojump_clock):
    wisher = Wisher(place.node)
    wishes = [Wish(HERE, f"{n:064}@{n:064}", "😀" * 500, 2**62) for n in range(WISHES_MAX)]
    for wish in wishes:
        await wisher.renew(wish, "")
    with pytest.raises(Problem, match="16 different wishes"):
        await wisher.renew(WISH, "")
    place.estimate_agreed_ms = lambda: NOW + 11 * MINUTE
    assert not board.read_wishes(place)
    await wisher.renew(wishes[0], "")
    assert board.read_wishes(place) == [(ME, wish) for wish in wishes]


def test_a_wish_counts_only_if_its_buyer_may_and_can_pay():
    assert not find_objection(WISH, 20, 20, is_served=True)
    assert "budget" in find_objection(WISH, 21, 99, is_served=True)
    assert "cannot pay" in find_objection(WISH, 20, 19, is_served=True)
    assert "buyers" in find_objection(WISH, 20, 20, is_served=False)


def test_a_year_of_empty_wishes_costs_few_fees_and_work_restores_the_short_stay():
    linger, year = OnDemandOffer(10 * MINUTE), 365 * 24 * 60 * MINUTE
    times = range(0, year, 5 * MINUTE)
    assert sum(linger.advance(now, is_wished=not linger.is_offered) for now in times) == 31
    linger.note_work(year)
    assert not linger.advance(year + 10 * MINUTE - 1, is_wished=False)
    assert linger.advance(year + 10 * MINUTE, is_wished=False)
    assert (linger.is_offered, linger.offer_duration_ms) == (False, 10 * MINUTE)
