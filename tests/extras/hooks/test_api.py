"""The routes about hooks. The fake node sends nothing: test_sending.py does."""

import uuid

import pytest

from node.extras.hooks import book
from node.schemas.answer import KEY_HEADER

URL = "http://127.0.0.1:9/take"


def read_type(answer):
    return answer.status_code, answer.json()["type"].removeprefix("urn:econode:problem:")


async def add(served, **order):
    body = {"url": URL, "topics": ["tasks"], **order}
    return await served.client.post("/v1/hooks", json=body, headers={KEY_HEADER: uuid.uuid4().hex})


async def test_hooks_are_added_listed_and_removed(served):
    made = (await add(served, url="http://me:word@127.0.0.1:9/?key=abc")).json()
    assert made["secret"].startswith("whsec_")
    assert made["hook"]["url"] == "http://[removed]@127.0.0.1:9/?key=[removed]"
    again = (await add(served, topics=["entries", "tasks", "entries"])).json()["hook"]
    assert (again["name"], again["topics"]) == ("127.0.0.1-2", ["entries", "tasks"])
    status = (await served.client.get("/v1/status")).json()
    assert (again["position"], again["committee"]) == (status["position"], "main")
    listed = await served.client.get("/v1/hooks", params={"limit": 1})
    assert listed.json() == {"hooks": [made["hook"]], "next": "127.0.0.1"}
    assert made["secret"] not in listed.text
    assert made["secret"] not in repr(served.node.kept_answers.kept)
    assert (await served.client.delete("/v1/hooks/127.0.0.1")).json() == made["hook"]
    assert read_type(await served.client.delete("/v1/hooks/127.0.0.1")) == (404, "not-found")


@pytest.mark.parametrize(
    ("order", "where"),
    [
        ({"url": "ftp://127.0.0.1/"}, "url"),
        ({"url": "127.0.0.1:9"}, "url"),
        ({"url": "http://"}, "url"),
        ({"url": "http://127.0.0.1:0/"}, "url"),
        ({"url": "http://127.0.0.1:99999/"}, "url"),
        ({"url": ""}, "$.url"),
        ({"topics": []}, "$.topics"),
        ({"topics": ["peers"]}, "$.topics[0]"),
        ({"name": "a b"}, "$.name"),
    ],
)
async def test_an_order_that_cannot_be_used_is_refused(served, order, where):
    answer = await add(served, **order)
    assert (read_type(answer), answer.json()["where"]) == ((400, "invalid-request"), where)
    assert (await served.client.get("/v1/hooks")).json()["hooks"] == []


async def test_names_are_unique_and_there_is_an_end_to_their_number(served, monkeypatch):
    monkeypatch.setattr(book, "HOOKS_MAX", 2)
    assert (await add(served, name="shop")).status_code == 200
    assert read_type(await add(served, name="shop")) == (409, "name-taken")
    assert (await add(served)).status_code == 200
    assert read_type(await add(served)) == (409, "too-many-hooks")


async def test_no_other_token_adds_a_hook(served):
    made = await served.client.post("/v1/tokens", json={"name": "most", "may": "operate"})
    headers = {"authorization": f"Bearer {made.json()['secret']}"}
    order = {"url": URL, "topics": ["tasks"]}
    answers = [
        await served.client.post("/v1/hooks", json=order, headers=headers),
        await served.client.get("/v1/hooks", headers=headers),
        await served.client.delete("/v1/hooks/x", headers=headers),
    ]
    assert [read_type(answer) for answer in answers] == [(403, "not-allowed")] * 3
