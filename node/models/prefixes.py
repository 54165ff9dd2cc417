"""Estimates the cached input of servers that cache prompts without reporting it, such as Ollama.

A prompt is compared only with earlier ones of the same buyer, so a bill reveals nothing of other
buyers' prompts. Only digests are kept, and only in memory.
"""

import hashlib
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import batched, islice, takewhile
from operator import eq

import msgspec
import trio

from node.calls.products import CallWork
from node.models.nesting import Json
from node.models.usage import TokenCounter
from protocols.calls.metering import BYTES_PER_TOKEN, Path, TokenMeter

CACHING_ENGINES = ("ollama", "vllm", "sglang")
"""These cache by default. An unknown server may be a proxy whose owner pays for each token."""
KEPT_SECONDS = 300.0
"""Ollama unloads an idle model after this long."""
PROMPTS_MAX = 256
BLOCKS_MAX = 4_096
_BLOCK_BYTES = 512
_DIGEST_BYTES = 8
_PREFIX_BYTES_MIN = 1_024
"""A shorter prefix saves little, and another user of the same account could guess it."""
_LEADING_FIELDS = ("cache_salt", "tools", "functions", "chat_template_kwargs", "suffix")
"""A change in one of these can change the start of the text that the model reads."""


@dataclass(slots=True, eq=False)
class _Prompt:
    buyer: bytes
    digests: bytes
    size_bytes: int
    tokens: int = 0
    expires_at: float = 0.0

    def count_shared_blocks(self, other: _Prompt) -> int:
        one, two = (batched(each.digests, _DIGEST_BYTES, strict=True) for each in (self, other))
        return sum(takewhile(bool, map(eq, one, two, strict=False)))

    def estimate_tokens(self, prefix_bytes: int) -> int:
        if prefix_bytes < _PREFIX_BYTES_MIN:
            return 0
        in_proportion = self.tokens * prefix_bytes // self.size_bytes
        # A picture in the prefix has most of the bytes, but few of the tokens.
        without_rest = self.tokens - (self.size_bytes - prefix_bytes) // BYTES_PER_TOKEN
        return max(0, min(in_proportion, without_rest))


class RecentPrompts:
    """The prompts that one model has answered lately."""

    def __init__(self) -> None:
        self._prompts = deque[_Prompt](maxlen=PROMPTS_MAX)
        self._does_server_report = False

    @contextmanager
    def track(
        self, work: CallWork, request: Json, usage: TokenCounter, slots: int
    ) -> Iterator[None]:
        """Set `usage.repeated`, and remember the prompt if the block gets any output for it.

        A server caches one prompt in each of its `slots`, so a buyer is credited with no more.
        """
        if self._does_server_report:  # vLLM then omits the count when it is zero
            yield
            return
        assert isinstance(work.meter, TokenMeter)
        parts = _encode_parts(work.meter.path, request)
        blocks = list(islice(_split_blocks(parts), BLOCKS_MAX))
        digests = b"".join(hashlib.sha256(block).digest()[:_DIGEST_BYTES] for block in blocks)
        prompt = _Prompt(work.buyer, digests, sum(map(len, parts)))
        closest = max(self._list_live(work.buyer), key=prompt.count_shared_blocks, default=None)
        if closest is not None:
            shared = blocks[: prompt.count_shared_blocks(closest)]
            usage.repeated = closest.estimate_tokens(sum(map(len, shared)))
        try:
            yield
        finally:
            self._does_server_report |= usage.reported_cached is not None
            if work.meter.size:
                prompt.tokens = usage.inputs
                self._remember(prompt, slots)

    def _list_live(self, buyer: bytes) -> list[_Prompt]:
        now = trio.current_time()
        return [old for old in self._prompts if old.buyer == buyer and now < old.expires_at]

    def _remember(self, prompt: _Prompt, slots: int) -> None:
        for old in self._list_live(prompt.buyer):
            if prompt.digests.startswith(old.digests):
                self._prompts.remove(old)
        prompt.expires_at = trio.current_time() + KEPT_SECONDS
        self._prompts.append(prompt)
        for old in self._list_live(prompt.buyer)[:-slots]:
            self._prompts.remove(old)


def _encode_parts(path: Path, request: Json) -> list[bytes]:
    """A prompt's parts, in the order in which the model reads them."""
    leading = [{key: request[key]} for key in _LEADING_FIELDS if request.get(key)]
    is_chat = path != "completions"
    content = request.get("messages" if is_chat else "prompt")
    parts = content if is_chat and isinstance(content, list) and content else [content]
    return [msgspec.json.encode(part) for part in (*leading, *parts)]


def _split_blocks(parts: list[bytes]) -> Iterator[bytes]:
    for part in parts:
        for start in range(0, len(part), _BLOCK_BYTES):
            yield part[start : start + _BLOCK_BYTES]
