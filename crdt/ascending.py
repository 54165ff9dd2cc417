"""Lists the keys of a growing dict in ascending order, without a full sort each time."""

from collections.abc import Mapping
from itertools import islice


class SortedKeysCache:
    """Caches the sorted keys of one dict, from which no key is ever deleted."""

    def __init__(self) -> None:
        self._keys: list[bytes] = []

    def list_keys(self, growing: Mapping[bytes, object]) -> list[bytes]:
        if len(growing) > len(self._keys):
            self._keys += islice(growing, len(self._keys), None)
            self._keys.sort()
        return self._keys.copy()
