"""A buyer is told why workers of another release get none of its calls."""

from types import SimpleNamespace

import pytest

from econode.errors import Error, Refused
from econode.functions.remote.market import TaskMarket
from econode.machine.environments import CAPABILITY_VERSION

PLATFORM = CAPABILITY_VERSION.rpartition("-")[0]
TOLD = r"older Econode .*\(bob\): their owners must upgrade"
ENOUGH = {"obstacles": [], "bidders": ["ann", "cy"], "asks": [1, 2], "fees": 1}


async def count_sellers(caller):
    return (await TaskMarket(caller, {}).open()).cores


def make_caller(plan, version=f"{PLATFORM}-1"):
    async def ask_json(method, path, params=None, body=None):
        if path == "/v1/machines":
            return {"machines": []}
        if path == "/v1/capabilities":
            offered, agent, after = (version, "bob", None) if params else ("3.9-s390-1", "eve", "1")
            item = {"name": "native", "version": offered, "agents": [agent]}
            return {"capabilities": [item], "next": after}
        if isinstance(plan, str):
            raise Refused(409, plan, "refused", "", "")
        if path == "/v1/status":
            return {"trading": {"works": True}}
        return {"absent": [], "cores": 0, **plan}

    return SimpleNamespace(ask_json=ask_json)


@pytest.mark.parametrize(
    "plan", ["unknown-capability", "too-few-to-compare", {"obstacles": ["x"], "bidders": ["bob"]}]
)
async def test_the_error_names_those_who_must_upgrade(plan):
    with pytest.raises(Error, match=TOLD):
        await count_sellers(make_caller(plan))


@pytest.mark.parametrize(("number", "told"), [(1, TOLD), (99, "upgrade Econode here")])
async def test_with_enough_others_there_is_one_warning(number, told):
    with pytest.warns(UserWarning, match=told) as given:
        assert await count_sellers(make_caller(ENOUGH, f"{PLATFORM}-{number}")) == 2
    assert len(given) == 1


@pytest.mark.parametrize("version", [CAPABILITY_VERSION, "1", f"{PLATFORM}-x"])
async def test_other_offers_cause_no_warning(version, recwarn):
    await count_sellers(make_caller(ENOUGH, version))
    assert not recwarn
