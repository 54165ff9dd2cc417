"""The routes about invitations. The fake node pays nothing: tests/system/test_invitations.py has a
real one."""

import pytest

from protocols.membership.invitation import read_line

PATH = "/v1/invitations"
ORDER = {"credits": 500, "duration_ms": 1_000}


def read_type(answer):
    return answer.status_code, answer.json()["type"].removeprefix("urn:econode:problem:")


async def test_an_invitation_is_made_listed_and_taken_back(served):
    made = (await served.client.post(PATH, json=ORDER)).json()
    shown = (await served.client.get(f"{PATH}/{made['id']}")).json()
    assert read_line(shown["line"]).credits == made["credits"] == 500
    assert shown["invitation"] == made
    await served.client.post(PATH, json=ORDER)
    listed = await served.client.get(PATH, params={"limit": 1})
    assert listed.json() == {"invitations": [made], "next": made["id"]}
    ended = (await served.client.delete(f"{PATH}/{made['id']}")).json()
    assert (ended["state"], ended["returned"]) == ("returned", 500)
    assert read_type(await served.client.delete(f"{PATH}/{'0' * 32}")) == (404, "not-found")


@pytest.mark.parametrize(
    "wrong", [{"credits": 0}, {"credits": "5"}, {"duration_ms": 0}, {"duration_ms": 1 << 40}]
)
async def test_an_order_that_cannot_be_used_is_refused(served, wrong):
    answer = await served.client.post(PATH, json=ORDER | wrong)
    assert read_type(answer) == (400, "invalid-request")
    assert answer.json()["where"] == f"$.{next(iter(wrong))}"


async def test_no_other_token_may_invite(served):
    made = await served.client.post("/v1/tokens", json={"name": "most", "may": "operate"})
    headers = {"authorization": f"Bearer {made.json()['secret']}"}
    answers = [
        await served.client.post(PATH, json=ORDER, headers=headers),
        await served.client.get(PATH, headers=headers),
        await served.client.get(f"{PATH}/{'0' * 32}", headers=headers),
        await served.client.delete(f"{PATH}/{'0' * 32}", headers=headers),
    ]
    assert [read_type(answer) for answer in answers] == [(403, "not-allowed")] * 4
