"""A repeated `delegate` keeps its key for as long as a task may have been opened with it."""

from types import SimpleNamespace

import pytest

from econode.errors import Refused
from econode.gateways.mcp_calls import DelegatedCall


@pytest.mark.parametrize(
    ("status", "type_", "keys"),
    [
        *((status, "any", 1) for status in (401, 403, 408, 421, 429, 500, 503)),
        (409, "outcome-unknown", 1),
        (409, "done-already", 1),
        (409, "insufficient-credits", 2),
        (400, "invalid-request", 2),
    ],
)
async def test_only_a_definite_refusal_gives_a_new_key(status, type_, keys):
    async def submit(*_, key):
        used.add(key)
        raise Refused(status, type_, "no", "", "")

    call, used = DelegatedCall(), set()
    for _ in range(2):
        with pytest.raises(Refused):
            await call.open(SimpleNamespace(submit=submit), "echo", "text")
    assert len(used) == keys
