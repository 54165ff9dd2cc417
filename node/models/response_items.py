"""Keeps the output items of recent Responses API answers in memory, for requests that refer to them
by id.

Vercel's SDK sends an earlier answer as an `item_reference`, unless its user sets `store` to false.
"""

import msgspec

from node.grants.purse import ASKER
from node.models.nesting import Json

BYTES_MAX = 64 << 20
_ENTRY_OVERHEAD_BYTES = 256


class ItemCache:
    """A cache that drops the least recently used items. Each API token finds only its own."""

    def __init__(self) -> None:
        self._items: dict[tuple[int, str], bytes] = {}
        self._size = 0

    def store(self, items: list[Json]) -> None:
        for item in items:
            self._items[_make_key(item["id"])] = encoded = msgspec.json.encode(item)
            self._size += len(encoded) + _ENTRY_OVERHEAD_BYTES
        while self._size > BYTES_MAX:
            oldest = self._items.pop(next(iter(self._items)))
            self._size -= len(oldest) + _ENTRY_OVERHEAD_BYTES

    def find(self, id_: str) -> Json | None:
        key = _make_key(id_)
        if key not in self._items:
            return None
        self._items[key] = self._items.pop(key)
        return msgspec.json.decode(self._items[key], type=Json)


def _make_key(id_: str) -> tuple[int, str]:
    asker = ASKER.get()
    token_id = 0 if asker is None else asker.grant.id  # 0 stands for the owner
    return token_id, id_
