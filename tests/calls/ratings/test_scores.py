"""The scores for direct work, the cheats on them, and their part in the choice of a seller."""

import pytest

from crdt.direct_reputation import (
    HALF_LIFE_MS,
    OWN_ALLOWANCE,
    TALLIES_MAX,
    WorkSummary,
    WorkTally,
    compute_masses,
    decode_summary,
    share_allowances,
)
from crdt.reputation import PPM
from devnet.sim.market import ratings
from identity import schema
from identity.errors import InvalidBytes
from identity.schema import U63_MAX
from node.calls.market import CallMarket
from node.functions.schemas import FunctionSeller
from node.functions.sellers import rank_sellers
from protocols.calls.messages import Capacity, Quote
from protocols.calls.rates import Rates
from protocols.calls.routing import HISTORY_MS, CallExperience, choose

ME, SELLER, OTHER, *KEYS = (bytes([number]) * 32 for number in range(3 + TALLIES_MAX))
PRAISE = WorkTally(SELLER, 0, 10_000, paid=10_000 * PPM)
BUSY = Quote(bytes(32), Rates(1, 0, 0), 16, slots=4, capacity=Capacity(0, 3, 0))


def score(tally):
    return tally.weigh(OWN_ALLOWANCE).score_ppm()


def test_splitting_credits_among_keys_adds_no_weight():
    def praise(keys):
        allowances = share_allowances({ME: 6_400} | dict.fromkeys(keys, 640 // len(keys)), ME)
        return compute_masses(dict.fromkeys(keys, (PRAISE,)), allowances, 0)[SELLER].good

    assert 0 < praise(KEYS) <= praise(KEYS[:1])


def test_nobody_rates_itself():
    assert compute_masses({SELLER: [PRAISE]}, {SELLER: PPM}, 0) == {}


def test_a_long_record_hides_a_failure_but_no_wrong_result():
    assert score(PRAISE.add(WorkTally(SELLER, 0, failed=1))) > 900_000
    blamed = PRAISE.add(WorkTally(SELLER, HALF_LIFE_MS - 1, wrong=1))
    assert score(blamed.decay(HALF_LIFE_MS)) < 600_000
    assert score(blamed.decay(2 * HALF_LIFE_MS)) > 900_000


def test_the_largest_summary_is_read_but_none_that_repeats_a_seller():
    largest = WorkSummary(tuple(WorkTally(key, 1 << 42, *[U63_MAX] * 4) for key in KEYS))
    assert decode_summary(schema.encode(largest)) == largest
    with pytest.raises(InvalidBytes, match="expected 2 sellers, got 1"):
        decode_summary(schema.encode(WorkSummary((PRAISE, PRAISE))))


@pytest.mark.parametrize("cheat", [ratings.RING, ratings.SLANDER, ratings.PRAISED_KEY])
def test_forged_summaries_pay_well_only_without_the_weighting(cheat):
    verdict = ratings.run_cheat(0, cheat)
    assert verdict.gain <= ratings.GAIN_TOLERATED < verdict.gain_unweighted


def test_a_new_key_is_no_better_than_a_bad_record():
    assert ratings.run_cheat(0, ratings.NEW_KEY).gain <= 0


@pytest.mark.parametrize(("price", "winner"), [(120, SELLER), (130, OTHER)], ids=["less", "more"])
def test_reputation_is_worth_a_quarter_of_the_price(price, winner):
    priced = [(CallExperience(OTHER), 100), (CallExperience(SELLER, score_ppm=PPM), price)]
    assert choose(priced, 0).seller == winner


@pytest.mark.parametrize(
    ("own", "now_ms", "wins"), [(0, 0, False), (7, 0, True), (0, HISTORY_MS, True)]
)
def test_only_a_recent_queue_of_other_buyers_counts_against_a_seller(own, now_ms, wins):
    busy = CallExperience(SELLER, under_way=own)
    busy.note_quote(BUSY, 0)
    busy.under_way = 0
    assert (choose([(busy, 100), (CallExperience(OTHER), 150)], now_ms) is busy) == wins


async def test_sellers_of_functions_are_ranked_best_first():
    keys = dict(zip(("absent", "busy", "unknown", "reputed"), KEYS, strict=False))
    market = CallMarket(bytes(32), "functions", list, invited=KEYS)
    market.records = {key: CallExperience(key) for key in KEYS}
    market.take(keys["busy"], BUSY)
    market.records[keys["reputed"]].score_ppm = PPM
    sellers = {
        key: FunctionSeller(name, int(name != "absent"), 0.1, "", 0, False, False)
        for name, key in keys.items()
    }
    ranked = [(each.rank, each.peer) for each in rank_sellers(market, sellers)]
    assert ranked == list(enumerate(reversed(keys)))
