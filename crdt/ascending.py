"""The keys of a growing dict in ascending order, without sorting them all again."""

from collections.abc import Mapping
from itertools import islice


class Ascending:
    """Belongs to one dict, from which nothing is ever deleted."""

    def __init__(self) -> None:
        self._keys: list[bytes] = []

    def list_keys(self, growing: Mapping[bytes, object]) -> list[bytes]:
        if len(growing) > len(self._keys):
            self._keys += islice(growing, len(self._keys), None)
            self._keys.sort()
        return self._keys.copy()
