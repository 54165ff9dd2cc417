"""The routes of cells, and the client package on them."""

import httpx
import pytest
import trio

import econode

FOREIGN = "12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp"


async def test_a_cell_is_written_by_who_knows_its_revision(served):
    async with econode.connect(url=served.url, token="t" * 43) as node:
        assert (await node.get_cell("speed"))["revision"] == 0
        first = await node.set_cell("speed", "80", expected=0)
        with pytest.raises(econode.Refused, match="no longer has the expected revision"):
            await node.set_cell("speed", "70", expected=0)
        second = await node.set_cell("speed", b"\xff", expected=first)
        assert second > first
        assert (await node.get_cell("speed"))["base64"] == "/w=="
        with pytest.raises(econode.Refused, match="write access"):
            await node.set_cell("speed", "1", owner=FOREIGN)
        await node.delete_cell("speed", expected=second)
        with pytest.raises(econode.Refused, match="no such cell"):
            await node.delete_cell("speed")


async def test_a_lease_is_held_by_one_and_given_back(served):
    async with econode.connect(url=served.url, token="t" * 43) as node:
        async with node.lock("leader") as lease:
            assert lease.is_held
            with pytest.raises(econode.Refused):
                async with node.lock("leader", wait=0):
                    pytest.fail("two hold it")
        async with node.lock("leader") as next_lease:
            assert next_lease.fence > lease.fence
        with pytest.raises(ZeroDivisionError):
            async with node.lock("leader"):
                raise ZeroDivisionError


async def lose(node):
    async with node.lock("leader", seconds=0.3):
        await node.delete_cell("leader")
        await trio.sleep_forever()


async def test_a_block_ends_when_its_lease_is_lost(served):
    async with econode.connect(url=served.url, token="t" * 43) as node:
        with pytest.raises(econode.LeaseLost):
            await lose(node)


@pytest.mark.parametrize(
    ("wrong", "where"),
    [
        ({"name": "-x"}, "name"),
        ({"name": "x" * 65}, "name"),
        ({"name": "x", "owner": "somebody"}, "owner"),
        ({"name": "x", "expected": "1.000"}, "expected"),
        ({"name": "x", "lasts_ms": -1}, "lasts_ms"),
    ],
)
async def test_wrong_requests_name_their_field(served, wrong, where):
    answer: httpx.Response = await served.client.put("/v1/cells/value", params=wrong, content=b"1")
    assert answer.status_code == 400, answer.text
    assert where in answer.json()["where"]


async def test_a_value_has_a_bound(served):
    params = {"name": "x"}
    answer = await served.client.put("/v1/cells/value", params=params, content=bytes(4097))
    assert "at most 4096 bytes" in answer.json()["detail"]
