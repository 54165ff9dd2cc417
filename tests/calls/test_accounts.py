"""The pure parts of calls: metering, both sides' accounts, routing, and the file of totals."""

import json
from dataclasses import replace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from node.calls.totals import TotalFile
from protocols.calls import routing
from protocols.calls.buying import Tab
from protocols.calls.metering import BRACKETS_MAX, FRAME_TOKENS, TokenMeter, join_request
from protocols.calls.rates import MICRO, Rates
from protocols.calls.routing import CallExperience, choose
from protocols.calls.selling import PAUSE_MS, Debtors, SellerTab
from protocols.calls.tabs import UNSPENT_MAX, Cover, TabTerms

BUYER, SELLER = PrivateKey(bytes([1]) * 32), PrivateKey(bytes([2]) * 32)
RATES = Rates(MICRO, 0, 0)
TERMS = TabTerms(bytes(32), bytes(16), BUYER.public, SELLER.public, 7)


def meter_of(**request):
    return TokenMeter(join_request("completions", json.dumps({"model": "m", **request}).encode()))


@given(st.lists(st.text(min_size=1), min_size=1, max_size=6), st.integers(1, 40))
def test_only_the_text_counts_however_the_output_is_cut(texts, size):
    events = [{"pad": "x" * 99, "choices": [{"delta": {"content": text}}]} for text in texts]
    output, meter = b"".join(msgspec.json.encode(x) + b"\n" for x in events), meter_of(stream=True)
    lines = [x for at in range(0, len(output), size) for x in meter.feed(output[at : at + size])]
    assert list(map(json.loads, lines)) == events
    assert meter.limit(0, 10**9)[1] == len("".join(texts).encode()) + FRAME_TOKENS


def test_the_limit_on_output_covers_all_choices_of_all_prompts():
    assert meter_of(max_tokens=5, n=2, prompt=["a", "b", "c"]).outputs_max == 30
    assert meter_of(max_tokens=5, prompt=[1, 2, 3]).outputs_max == 5
    assert meter_of().limit(9, 9) == (0, 0)


def test_json_that_would_hold_up_the_node_is_refused_unread():
    assert meter_of(prompt="{" * 100_000).inputs_max > 100_000
    with pytest.raises(InvalidBytes, match="brackets"):
        meter_of(prompt=[[]] * BRACKETS_MAX)
    with pytest.raises(InvalidBytes, match="one line"):
        meter_of().feed(b"{}\n{}\n")


def test_cover_and_credit_bound_the_calls_under_way():
    tab = Tab(TERMS, BUYER, 2)
    tab.credit = MICRO
    calls = [tab.open(MICRO) for _ in range(3)]
    assert not tab.covers(1)
    tab.release_call(calls[0])
    assert tab.covers(MICRO)


def test_a_total_frees_only_the_calls_that_it_pays():
    till = SellerTab(TERMS)
    till.bill(b"first", MICRO)
    till.bill(b"long", 5, is_last=False)
    till.bill(b"last", MICRO)
    for wrong in (
        TERMS.sign(BUYER, 2, MICRO),
        TERMS.sign(SELLER, 2, 2 * MICRO),
        replace(TERMS, tab=8).sign(BUYER, 2, 2 * MICRO),
        replace(TERMS, seller=BUYER.public).sign(BUYER, 2, 2 * MICRO),
    ):
        with pytest.raises(InvalidBytes):
            till.accept_total(wrong)
    assert [bill.run for bill in till.accept_total(TERMS.sign(BUYER, 1, MICRO + 4))] == [b"first"]
    assert [bill.run for bill in till.accept_total(TERMS.sign(BUYER, 1, MICRO + 5))] == [b"long"]
    assert till.billed - till.amount == MICRO


def test_a_debtor_is_forgiven_once_and_again_after_paying():
    debtors, pauses = Debtors(), []
    for _ in range(3):
        debtors.note_loss(b"a", 10, 0)
        pauses.append(debtors.get_pause_ms(b"a", 0))
    assert pauses == [0, PAUSE_MS, 4 * PAUSE_MS]
    debtors.note_payment(b"a", 120)
    debtors.note_loss(b"a", 10, 0)
    assert debtors.get_pause_ms(b"a", 0) == 0


@pytest.mark.parametrize("price", [0, 100, 30_000, MICRO])
def test_ten_thousand_chats_need_few_prepayments(price):
    tab, payments = Tab(TERMS, BUYER), 0
    for _ in range(10_000):
        wanted = tab.plan_prepayment(33 * MICRO if price else 0)[1]
        tab.cover, tab.amount, payments = (
            tab.cover + wanted,
            tab.amount + price,
            payments + bool(wanted),
        )
    assert 1 <= payments <= 30


@given(st.lists(st.tuples(st.integers(0, UNSPENT_MAX * MICRO), st.integers(0, 100), st.booleans())))
def test_cover_suffices_for_each_call_and_stays_within_what_a_seller_honours(calls):
    tab = Tab(TERMS, BUYER)
    for most, percent, ends in calls:
        tab.cover += tab.plan_prepayment(most)[1]
        assert Cover(7, tab.cover).total_min <= tab.amount <= tab.cover * MICRO - most
        if tab.covers(most):
            call, tab.has_answered = tab.open(most), True
            if ends:
                tab.release_call(call)
                tab.pay(most * percent // 100)


def test_routing_weighs_price_time_load_failures_and_conversations():
    cheap, dear, now_ms = (
        CallExperience(b"cheap", RATES, 4),
        CallExperience(b"dear", RATES, 4),
        10**6,
    )

    def pick(first=cheap, at_ms=now_ms, familiar=None, price=150):
        found = choose([(first, 100), (dear, price)], at_ms, familiar)
        return found and found.seller

    assert (pick(), pick(familiar=b"dear")) == (b"cheap", b"dear")
    assert pick(familiar=b"dear", price=400) == b"cheap"
    assert pick(replace(cheap, under_way=2)) == b"dear"
    assert pick(replace(cheap, under_way=4), price=400) is None
    dear.note_first_byte(10_000, now_ms)
    cheap.note_first_byte(900_000, now_ms)
    assert (pick(), pick(at_ms=now_ms + routing.HISTORY_MS)) == (b"dear", b"cheap")
    dear.note_failure("down", now_ms)
    assert (pick(), pick(at_ms=now_ms + routing.PAUSE_MS)) == (b"cheap", b"dear")


def test_the_file_keeps_the_latest_total_of_each_slot(tmp_path):
    file = TotalFile(tmp_path / "totals")
    for slot, statement in ((5, b"a long first one"), (0, b"x"), (5, b"second"), (0, b"")):
        file.write(slot, statement)
    assert TotalFile(file.path).read() == {5: b"second"}
