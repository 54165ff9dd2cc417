"""Measures the node's file transfers for an Executor's progress bar."""

import time

from econode.client.caller import Caller

_LOOK_SECONDS = 1.0
_MEGABYTE = 1_000_000


class Traffic:
    """Counts all bytes of files that the node sends and receives, from the first `look` on.

    The bar cannot show how many bytes remain, since sellers also fetch files from each other.
    """

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._looked_s = -_LOOK_SECONDS
        self._last: dict[str, int] = {}
        self._sums = {"sent": 0, "received": 0}
        self.parts: list[str] = []

    async def look(self) -> None:
        """Poll the node, and update `parts`, the texts for the progress bar. Raises Error."""
        if (seconds := time.monotonic() - self._looked_s) < _LOOK_SECONDS:
            return
        self._looked_s = time.monotonic()
        parts = []
        response = await self._caller.ask_json("GET", "/v1/files", {"limit": 1})
        for direction in self._sums:
            # Older nodes lack a counter; a restart resets both.
            count = response.get(f"{direction}_bytes", 0)
            new_bytes = max(0, count - self._last.get(direction, count))
            self._last[direction] = count
            self._sums[direction] += new_bytes
            if self._sums[direction] >= _MEGABYTE:
                rate = f" at {new_bytes / seconds / _MEGABYTE:.1f} MB/s" if new_bytes else ""
                parts.append(f"{self._sums[direction] // _MEGABYTE} MB {direction}{rate}")
        self.parts = parts
