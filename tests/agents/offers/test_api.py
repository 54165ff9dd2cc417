"""The routes by which programs lend their node a capability."""

import functools

import msgspec
import pytest
import trio

from node.agents.offers import routes as offer_routes
from node.agents.offers.schemas import OfferRequest
from node.problem import Problem
from node.schemas.answer import KEY_HEADER

WANTED = OfferRequest(name="words", port=8765, secret="s" * 32, price=5)


async def test_an_offer_is_made_listed_and_withdrawn(served):
    def use():
        with served.connect() as client:
            first = client.call(offer_routes.LEND, WANTED)
            assert (first.name, first.price, first.verification) == ("words", 5, "accepted")
            assert client.call(offer_routes.LEND, WANTED) == first
            assert client.call_pages(offer_routes.LIST, "offers").offers == (first,)
            assert client.call(offer_routes.WITHDRAW, name="words") == first
            with pytest.raises(Problem, match="there is no offer 'other'"):
                client.call(offer_routes.WITHDRAW, name="other")

    await trio.to_thread.run_sync(use)


async def test_renewals_leave_no_notes_on_disk(served, monkeypatch):
    seen = []
    lend = served.node.offers.lend

    @functools.wraps(lend)
    async def note(wanted):
        seen.append(wanted)
        return await lend(wanted)

    monkeypatch.setattr(served.node.offers, "lend", note)
    with served.connect() as client:
        for _ in range(3):
            await trio.to_thread.run_sync(client.call, offer_routes.LEND, WANTED)
    assert seen == [WANTED] * 3
    assert not served.node.kept_answers.kept


@pytest.mark.parametrize(
    "wrong",
    [
        {"name": "Words"},
        {"name": ""},
        {"port": 0},
        {"port": 65_536},
        {"secret": "short"},
        {"secret": "@127.0.0.2/" + "s" * 20},
        {"price": -1},
        {"jobs": 0},
        {"verification": "trusted"},
        {"url": "http://127.0.0.1/"},
    ],
)
async def test_what_is_no_offer_is_refused(served, wrong):
    body = msgspec.to_builtins(WANTED) | wrong
    answer = await served.client.post("/v1/offers", json=body)
    assert answer.status_code == 400
    assert next(iter(wrong)) in answer.text


async def test_what_is_asked_each_second_leaves_no_answers_under_keys(served):
    asked = [("POST", "/v1/offers"), ("DELETE", "/v1/offers/none")]
    for method, path in asked:
        await served.client.request(method, path, json={}, headers={KEY_HEADER: path[-5:]})
    assert served.node.kept_answers.kept == {}
