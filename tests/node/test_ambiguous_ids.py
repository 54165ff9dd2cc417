"""A prefix that several ids share is reported as ambiguous, and not as unknown."""

from types import SimpleNamespace

import pytest

from node.extras.light.proofs import LightProofs
from node.ledger.crossings.service import CrossingService
from node.problem import Problem

IDS = ("ab01", "ab02")


async def find_funding(prefix):
    async def fundings():
        return SimpleNamespace(fundings=[SimpleNamespace(id=id_, tasks=()) for id_ in IDS])

    await CrossingService.funding(SimpleNamespace(fundings=fundings), prefix)


async def prove_task(prefix):
    async def find_tasks(_, prefix):
        return [id_ for id_ in IDS if id_.startswith(prefix)]

    ledger = SimpleNamespace(find_tasks=find_tasks)
    await LightProofs.of_task(SimpleNamespace(_ledger=ledger), b"", prefix)


@pytest.mark.parametrize("find", [find_funding, prove_task])
@pytest.mark.parametrize(("prefix", "kind"), [("ab", "ambiguous"), ("cd", "not-found")])
async def test_the_error_tells_too_many_from_none(find, prefix, kind):
    with pytest.raises(Problem) as caught:
        await find(prefix)
    assert caught.value.type == kind
