"""An Executor chooses its sellers' architecture, and asks them for its version of Python."""

from types import SimpleNamespace

import pytest

from econode.errors import Error, Refused
from econode.functions.remote import market
from econode.functions.remote.market import NO_SELLER, TaskMarket
from econode.machine.environments import format_capability_version
from econode.machine.package_index import MACHINE, PYTHON, PYTHONS

FOREIGN = "aarch64" if MACHINE == "x86_64" else "x86_64"
OTHER = next(each for each in PYTHONS if each != PYTHON)
OWN, ABROAD = format_capability_version(PYTHON, MACHINE), format_capability_version(PYTHON, FOREIGN)


def make_node(offers):
    """A node whose market has these agents by version. The agent `me` never bids, and `off` is not
    connected."""

    async def ask_json(method, path, params=None, body=None):
        if path == "/v1/machines":
            return {"machines": []}
        if path == "/v1/capabilities":
            listed = [{"name": "native", "version": x, "agents": y} for x, y in offers.items()]
            return {"capabilities": listed}
        if path == "/v1/market/wishes":
            node.wishes.append(body)
        if path == "/v1/status":
            return {"trading": {"works": True}}
        if path != "/v1/tasks/plan":
            return {}
        if (agents := offers.get(body["capability"].partition("@")[2])) is None:
            raise Refused(404, "unknown-capability", "refused", "", "")
        bidders = [each for each in agents if each != "me"]
        absent = [each for each in agents if each == "off"]
        sellers = {"bidders": bidders, "asks": bidders, "absent": absent}
        return {"obstacles": [], "fees": 1, "cores": 0, **sellers}

    node = SimpleNamespace(ask_json=ask_json, wishes=[])
    return node


@pytest.mark.parametrize(
    ("own", "chosen"), [(["ann"], OWN), (["me"], ABROAD), (["off"], ABROAD)], ids=str
)
async def test_the_own_architecture_comes_first_if_it_has_a_seller(own, chosen):
    node = make_node({ABROAD: ["bob", "cy"], OWN: own})
    assert (await TaskMarket(node, {}).open()).capability.endswith(f"@{chosen}")
    assert node.wishes == []


async def test_sellers_that_are_off_are_awaited_on_their_architecture():
    sellers = TaskMarket(make_node({ABROAD: ["off"]}), {})
    with pytest.raises(Error, match="no seller's machine is connected"):
        await sellers.open()
    assert sellers.machine == FOREIGN


async def test_a_seller_without_this_python_is_asked_although_others_have_it():
    node = make_node(
        {OWN: ["ann", "bob"], format_capability_version(OTHER, MACHINE): ["ann", "cy"]}
    )
    await TaskMarket(node, {}).open()
    assert node.wishes == [{"capability": f"native@{OWN}", "options": {"avoid": ["ann", "bob"]}}]


async def test_calls_wait_for_a_download_but_not_for_ever(monkeypatch):
    sellers = TaskMarket(make_node({format_capability_version(OTHER, FOREIGN): ["ann", "me"]}), {})
    with pytest.raises(Error, match="asked to download it: ann") as waiting:
        await sellers.open()
    assert (waiting.value.type, sellers.machine) == (NO_SELLER, FOREIGN)
    monkeypatch.setattr(market, "DOWNLOAD_SECONDS_MAX", 0)
    with pytest.raises(Error, match="ann, without success"):
        await sellers.choose()


async def test_an_earlier_release_is_named_whatever_its_platform():
    with pytest.raises(Error, match=r"older Econode .*\(ann\)"):
        await TaskMarket(make_node({f"{OTHER}-{FOREIGN}-2": ["ann"]}), {}).open()
