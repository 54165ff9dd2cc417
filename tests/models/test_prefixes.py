"""A repeated prefix is billed as cached where the server caches without reporting it."""

import json

import pytest

from node.calls.products import CallFailed
from node.models.prefixes import KEPT_SECONDS
from tests.models.upstream import Upstream, make_meter, make_whole

TEXT = "abc " * 1_000


@pytest.fixture
def ollama():
    return Upstream(b"", engine="ollama", context=65_536)


async def count_cached(server, *texts, buyer=b"ann", details=None, **fields):
    usage = {"prompt_tokens": len("".join(texts)) // 4, "prompt_tokens_details": details}
    server.answer = make_whole("ok", usage)
    messages = [{"role": "user", "content": text} for text in texts]
    _, work = await server.ask(make_meter(messages=messages, **fields), buyer=buyer)
    reported = json.loads(work.report)["usage"]["prompt_tokens_details"] or {"cached_tokens": 0}
    assert work.discount == 950 * reported["cached_tokens"]
    return reported["cached_tokens"]


async def test_only_the_repeated_start_is_cached(ollama):
    assert await count_cached(ollama, TEXT) == 0
    assert await count_cached(ollama, TEXT, "more" * 500) == 1_000
    assert 350 < await count_cached(ollama, TEXT[:2_000] + "else" * 500) <= 500
    assert await count_cached(ollama, "new " + TEXT) == 0
    assert await count_cached(ollama, TEXT) == 0  # the one slot holds the previous prompt
    assert await count_cached(ollama, TEXT, tools=[{"type": "function"}]) == 0


async def test_a_bill_does_not_depend_on_other_buyers(ollama):
    await count_cached(ollama, TEXT)
    assert await count_cached(ollama, TEXT, buyer=b"bob") == 0
    await count_cached(ollama, "else", buyer=b"bob")
    assert await count_cached(ollama, TEXT) == 1_000


async def test_old_and_failed_prompts_do_not_count(ollama, mock_clock):
    await count_cached(ollama, TEXT)
    mock_clock.jump(KEPT_SECONDS)
    ollama.status = 500
    with pytest.raises(CallFailed):
        await count_cached(ollama, TEXT)
    ollama.status = 200
    assert await count_cached(ollama, TEXT) == 0


async def test_a_servers_own_count_holds(ollama):
    await count_cached(ollama, TEXT)
    assert await count_cached(ollama, TEXT, details={"cached_tokens": 0}) == 0
    assert await count_cached(ollama, TEXT) == 0


async def test_an_unknown_server_is_not_assumed_to_cache():
    server = Upstream(b"")
    assert [await count_cached(server, TEXT) for _ in range(2)] == [0, 0]
