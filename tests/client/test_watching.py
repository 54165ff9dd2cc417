"""`watch` lets the node wait for a task's next state, and polls only a node that does not."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from econode.async_node import LOOK_S, AsyncNode


@pytest.mark.parametrize(("waited_s", "slept_s"), [(LOOK_S, 0), (0, LOOK_S)])
async def test_only_an_early_response_without_news_is_followed_by_a_pause(
    waited_s, slept_s, monkeypatch
):
    now_s, asked, states = [0], [], ["opened", "working", "working", "settled"]

    async def ask_json(method, path, params):
        asked.append(params.get("changed_from"))
        state = states.pop(0)
        now_s[0] += waited_s * (state == asked[-1])
        return {"state": state, "reason": "", "waiting": ""}

    monkeypatch.setattr("econode.async_node.time", SimpleNamespace(monotonic=lambda: now_s[0]))
    caller = SimpleNamespace(ask_json=ask_json, awaiting=nullcontext, sleep=AsyncMock())
    seen = [status["state"] async for status in AsyncNode(caller).watch("ab")]
    assert seen == ["opened", "working", "settled"]
    assert asked == [None, "opened", "working", "working"]
    caller.sleep.assert_awaited_once_with(slept_s)
