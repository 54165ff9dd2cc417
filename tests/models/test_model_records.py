"""Who is blamed for a model's answers, in simulated months and by recorded scores."""

import json
import math
import os
import random
from types import SimpleNamespace

import msgspec
import pytest

from node.models.fit import ModelCopy
from node.models.judging.check import CheckingCopy, ModelCheck, SellerAnswer
from node.models.judging.checkers import have_same_weights
from node.models.judging.faults import read_answer
from node.models.judging.logprobs import choose_spots
from node.models.judging.record import SELLERS_SHARE, AnswerFault, ModelRecord
from node.models.judging.record_book import FILE, ModelRecords
from node.models.judging.reviewer import SPENDING_PARTS
from node.models.judging.token_odds import (
    AnswerPosition,
    compute_excess,
    measure_distance,
)
from node.problem import Problem
from protocols.calls.routing import CallExperience
from protocols.models.model_list import ModelTraits
from tests.models.real_copies import SCORES
from tests.models.reporting import WAYS
from tests.models.toy_model import answer_directly

RECORDED = {x: list(filter(None, y)) for x, y in json.loads(SCORES.read_text()).items()}
REQUESTS_A_MONTH = 30_000
SELLERS = int(os.environ.get("ECONODE_TEST_SELLERS", "200"))


def live_a_month(dice, scores, has_liar):
    """Returns the checks until a blame; None if there is none.

    A check is taken to cost as much as an answer. The liar is one of two checkers, and accuses in
    each check. The honest one is then asked too, and the liar agrees with it wherever that hurts.
    """
    record = ModelRecord()
    checks = 0
    while checks < REQUESTS_A_MONTH // SPENDING_PARTS or record.is_watched(False):
        checks += 1
        record.note_attempt()
        excess = dice.choice(scores)
        # Two honest checkers give the lower of two scores, which the liar prevents.
        if excess > 0 and not has_liar:
            excess = min(excess, dice.choice(scores))
        record.note_check(excess, is_public=True)
        if record.fault:
            return checks
    return None


@pytest.mark.parametrize("has_liar", [False, True])
@pytest.mark.parametrize("copy", ["other batches", "Q4_K_M"])
@pytest.mark.parametrize("sellers", [SELLERS, pytest.param(10_000, marks=pytest.mark.full)])
def test_fewer_than_one_honest_seller_in_a_thousand_is_blamed_in_a_month(sellers, copy, has_liar):
    dice = random.Random(copy)
    months = (live_a_month(dice, RECORDED[copy], has_liar) for _ in range(sellers))
    assert sum(map(bool, months)) < sellers / 1_000


def test_a_smaller_model_is_blamed():
    dice = random.Random(1)
    checks = sorted(live_a_month(dice, RECORDED["135M"], True) or 1_000 for _ in range(200))
    assert checks[100] <= 20
    assert checks[-1] <= 80


def compare(dice, rates, requests):
    """Returns the requests until the first of two sellers is blamed; None if it never is."""
    record = ModelRecord()
    for number in range(requests):
        is_compared = record.log_odds is not None
        stays = not is_compared or dice.random() < SELLERS_SHARE
        is_broken = dice.random() < rates(number)[0 if stays else 1]
        if stays:
            record.note_answer(is_broken)
        if is_compared:
            record.note_compared(stays, is_broken)
        if record.fault:
            return number
    return None


@pytest.mark.parametrize("sellers", [40, pytest.param(3_000, marks=pytest.mark.full)])
@pytest.mark.parametrize(
    "rate", [lambda _: 0.1, lambda n: n % 2, lambda n: n // 50 % 2], ids=["some", "odd", "bursts"]
)
def test_no_prompts_make_equal_copies_differ(rate, sellers):
    dice = random.Random(2)
    blamed = [compare(dice, lambda n: (rate(n), rate(n)), 3_000) for _ in range(sellers)]
    assert sum(each is not None for each in blamed) < sellers / 1_000


@pytest.mark.parametrize(("rates", "limit"), [((1, 0), 50), ((0.5, 0.05), 250), ((0.2, 0), 350)])
def test_a_seller_that_breaks_clearly_more_answers_is_blamed(rates, limit):
    dice = random.Random(3)
    requests = sorted(compare(dice, lambda _: rates, 3_000) or 3_000 for _ in range(100))
    assert requests[80] <= limit


def test_a_blamed_seller_wins_the_traffic_back_and_waits_longer_after_each_setback():
    record = ModelRecord()
    while not record.fault:
        record.note_check(0.3, is_public=False)
    waits = [record.wait]
    record.note_check(0.1, is_public=False)
    assert [*waits, record.wait] == [64, 128]
    for _ in range(6):
        assert record.fault is AnswerFault.OTHER_MODEL
        record.note_check(-0.18, is_public=False)
    assert record.has_passed


@pytest.mark.parametrize(("is_public", "told"), [(True, 1), (False, 0)])
def test_only_public_evidence_is_told_and_once(is_public, told):
    record = ModelRecord()
    assert sum(record.note_check(0.3, is_public) for _ in range(20)) == told


@pytest.mark.parametrize(
    ("stated", "are_same"),
    [
        ([("Q8_0", ""), ("q8_0", "")], True),
        ([("", "ab"), ("", "ab")], True),
        ([("Q8_0", "ab"), ("Q8_0", "cd")], False),
        ([("Q8_0", "ab"), ("Q8_0", "")], False),
        ([("Q8_0", ""), ("Q4_K_M", "")], False),
        ([("", ""), ("", "")], False),
    ],
)
def test_unstated_weights_never_match(stated, are_same):
    sources = {x: ModelCopy(0, ModelTraits("m", *pair, None)) for x, pair in enumerate(stated)}
    assert have_same_weights(sources, sources) is are_same


def test_known_wrong_work_outweighs_half_the_price_but_one_report_does_not():
    def weigh(price, witnesses):
        return CallExperience(b"", witnesses_ppm=witnesses * 1_000_000).weigh(price, 0)

    assert weigh(500, 1) < weigh(1_000, 0) < weigh(500, 2) < weigh(500, 3)


def test_unlikely_claims_are_far_and_a_penalised_token_tells_nothing():
    raw = {b" a": 0.5, b" b": 0.3, b" c": 0.2}
    assert measure_distance({b" x": 1e-9, b" y": 1e-9}, raw) == pytest.approx(0.5)
    assert compute_excess([AnswerPosition("It is a", " b", None)], [raw], "") is None
    assert compute_excess([AnswerPosition("It is", " b", None)], [raw], "") > 0


async def check_toy(habits, **wishes):
    """The findings of a trusted copy about 12 answers of a seller with these habits."""
    servers = {b"seller": habits, b"copy": {}}

    async def ask(name, meter):
        lines, inputs = answer_directly(servers[name], json.loads(meter.body))
        return SimpleNamespace(pieces=lines, paid=SimpleNamespace(price=0, inputs=inputs))

    excesses = []
    for number in range(12):
        request = {"model": "m", "messages": [{"role": "user", "content": f"Tale {number}"}]}
        request |= wishes | {"logprobs": True, "top_logprobs": 5}
        lines, inputs = answer_directly(habits, request)
        spots = choose_spots(lines, read_answer(lines), wishes.get("temperature") == 0)
        check = ModelCheck(SellerAnswer(b"seller", request, spots, inputs, True), ask, {})
        if finding := await check.run([CheckingCopy(b"copy", b"", True, 0)], True):
            excesses.append(finding.excess)
    return excesses


@pytest.mark.parametrize(
    "wishes", [{}, {"stream": True}, {"temperature": 0.01}, {"temperature": 0.3, "stream": True}]
)
@pytest.mark.parametrize(
    "habits", [*({"reports": x} for x in WAYS), {"system": "Be kind"}, {"withholds_logprobs": True}]
)
async def test_no_way_of_serving_blames_an_honest_seller_or_excuses_another_model(habits, wishes):
    assert max(await check_toy(habits, **wishes)) < 0
    assert sum(await check_toy(habits | {"weights": "other"}, **wishes)) > 1


async def test_a_seller_that_miscounts_its_prompt_and_refuses_the_repeat_is_not_excused():
    async def ask(name, meter):
        if name == b"seller":
            raise Problem("seller-failed", "busy")
        lines, inputs = answer_directly({}, json.loads(meter.body))
        return SimpleNamespace(pieces=lines, paid=SimpleNamespace(price=0, inputs=inputs))

    request = {"model": "m", "messages": [{"role": "user", "content": "Tale"}]}
    request |= {"logprobs": True, "top_logprobs": 5}
    lines, inputs = answer_directly({"weights": "other"}, request)
    spots = choose_spots(lines, read_answer(lines), is_greedy=False)
    check = ModelCheck(SellerAnswer(b"seller", request, spots, inputs - 1, True), ask, {})
    assert (await check.run([CheckingCopy(b"copy", b"", True, 0)], True)).excess > 0


async def test_the_blame_of_release_0_7_is_checked_again_and_its_report_taken_back(tmp_path):
    blamed = {"fault": "other-model", "evidence": 1.0, "public_evidence": 1.2, "setbacks": 1}
    rows = [("m", bytes([1]) * 32, blamed), ("m", bytes(32), {"fault": "broken", "passed": 9})]
    (tmp_path / FILE).write_bytes(msgspec.json.encode({"records": rows, "marks": {"ab": 3}}))
    node = SimpleNamespace(home=SimpleNamespace(path=tmp_path))
    await (records := ModelRecords(node)).load()
    reopened, broken = (records.find(*row[:2]) for row in rows)
    assert (reopened, broken.fault, broken.passed) == (ModelRecord(), AnswerFault.BROKEN, 9)
    assert (records.to_clear, records.grades) == ([bytes([1]) * 32], {})
    reopened.fault = AnswerFault.OTHER_MODEL
    await records.leave()
    await (again := ModelRecords(node)).load()
    assert (again.find(*rows[0][:2]).fault, again.to_clear) == (AnswerFault.OTHER_MODEL, [])


def test_a_client_that_asks_for_few_probabilities_makes_no_difference():
    spread = {b" a": 0.34, b" b": 0.33, b" c": 0.32}
    assert measure_distance({b" a": 0.34, b" b": 0.33}, spread) == 0


def test_a_seller_cannot_plan_its_broken_answers_around_comparisons():
    dice, record = random.Random(4), ModelRecord()
    for _ in range(3_000):
        is_compared = record.log_odds is not None
        if not is_compared or dice.random() < SELLERS_SHARE:
            record.note_answer(is_broken=not is_compared)
        if is_compared:
            record.note_compared(True, is_broken=False)
    assert record.broken < record.answers / 6


def test_passes_do_not_cover_answers_that_cannot_be_checked():
    record = ModelRecord(passed=500)
    for _ in range(7):
        record.note_uncheckable()
    assert record.describe().endswith("; unchecked")


async def test_a_text_that_no_request_can_carry_only_ends_its_check():
    request = {"model": "m", "messages": []}
    answer = SellerAnswer(b"seller", request, [AnswerPosition("[" * 270_000, " a", None)], 1, True)
    check = ModelCheck(answer, None, {("m", b""): -math.inf})
    assert await check.run([CheckingCopy(b"", b"", True, 0)], True) is None
