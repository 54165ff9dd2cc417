"""A record's estimate follows a seller's changes, and published reports are read with care."""

import random

import pytest

from crdt.direct_reputation import HALF_LIFE_MS
from identity import schema
from identity.errors import InvalidBytes
from protocols.agents.ranking.records import (
    RATINGS_MAX,
    AnswerCounts,
    ResultRating,
    TrackRecord,
    count_current,
)
from protocols.agents.ranking.reports import REPORTS_MAX, Hearsay, Report, Reports, decode_reports

RIGHT, WRONG = AnswerCounts(1, 0), AnswerCounts(0, 1)


@pytest.mark.parametrize(
    ("ratings", "current"),
    [
        ([], (0, 0)),
        ([RIGHT] * 100 + [WRONG], (100, 1)),
        ([RIGHT] * 100 + [WRONG] * 3, (0, 3)),
        ([WRONG] * 40 + [RIGHT] * 5, (5, 0)),
        ([RIGHT] * 50 + [WRONG] * 20 + [RIGHT] * 10, (10, 0)),
        ([RIGHT, WRONG] * 30, (30, 30)),
        ([AnswerCounts(10_000, 0)] * 100 + [AnswerCounts(1_000, 9_000)], (3, 29)),
    ],
)
def test_only_the_ratings_since_the_last_change_count(ratings, current):
    assert count_current(ratings) == current


@pytest.mark.parametrize("seed", range(20))
def test_a_record_is_that_of_the_last_rating_of_each_result(seed):
    chance, record, latest = random.Random(seed), TrackRecord(), {}
    for _ in range(200):
        result, counts = str(chance.randrange(60)), chance.choice([RIGHT, WRONG])
        record.rate(ResultRating(result, counts), latest.get(result), 0)
        latest[result] = counts
    assert record.totals == tuple(map(sum, zip(*latest.values(), strict=True)))
    assert record.current == count_current(list(latest.values()))


def test_private_ratings_are_not_published():
    record = TrackRecord()
    record.rate(ResultRating("a", RIGHT), None, 0)
    record.rate(ResultRating("b", WRONG, is_public=False), None, 0)
    assert (record.current, record.count_public()) == ((1, 1), (1, 0))


def test_the_largest_honest_reports_can_be_read_and_repeated_ones_cannot():
    name = "\N{SLOTH}" * 64
    reports = [
        Report(name, bytes([n]) * 32, 1 << 45, RATINGS_MAX, RATINGS_MAX) for n in range(REPORTS_MAX)
    ]
    assert list(decode_reports(schema.encode(Reports(tuple(reports)))).reports) == reports
    with pytest.raises(InvalidBytes, match="expected 2 subjects, got 1"):
        decode_reports(schema.encode(Reports((reports[0],) * 2)))


@pytest.mark.parametrize("age_ms", [2 * HALF_LIFE_MS, -2 * HALF_LIFE_MS])
def test_a_report_fades_even_with_a_date_in_the_future(age_ms):
    now_ms = 10 * HALF_LIFE_MS
    assert Report("x", bytes(32), now_ms - age_ms, 8, 4).decay(now_ms) == (2, 1)


def test_a_key_without_credits_is_no_witness():
    reports = {b"seller": {b"poor": AnswerCounts(0, 9)}}
    for credits, heard in ((10, AnswerCounts()), (100_000, AnswerCounts(0, 9))):
        hearsay = Hearsay(reports, {b"poor": credits, b"me": 2_000_000}, (), lambda key: key)
        assert hearsay.weigh(b"seller", (), can_test=True) == heard


def test_private_ratings_do_not_push_out_public_ones():
    record = TrackRecord()
    for number in range(20):
        record.rate(ResultRating(f"public {number}", WRONG), None, 0)
    for number in range(3 * RATINGS_MAX):
        record.rate(ResultRating(f"private {number}", RIGHT, is_public=False), None, 0)
    assert (record.count_public(), record.current) == ((0, 20), (RATINGS_MAX, 0))
    for number in range(3 * RATINGS_MAX):
        record.rate(ResultRating(f"later {number}", RIGHT, is_public=number % 3 == 0), None, 0)
        assert sum(each.is_public for each in record.ratings) <= RATINGS_MAX
        assert len(record.ratings) <= 2 * RATINGS_MAX
