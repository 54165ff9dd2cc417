"""Measures the node's file transfers for an Executor's progress bar."""

import time

from econode.client.caller import ApiCaller

_POLL_SECONDS = 1.0
_MEGABYTE = 1_000_000


class FileTraffic:
    """Counts all bytes of files that the node sends and receives, from the first `poll` on.

    The bar cannot show how many bytes remain, since sellers also fetch files from each other.
    """

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller
        self._polled_s = -_POLL_SECONDS
        self._last_counts: dict[str, int] = {}
        self._total_bytes = {"sent": 0, "received": 0}
        self.progress_texts: list[str] = []

    async def poll(self) -> None:
        """Poll the node, and update `progress_texts`, the texts for the progress bar. Raises
        Error."""
        if (seconds := time.monotonic() - self._polled_s) < _POLL_SECONDS:
            return
        self._polled_s = time.monotonic()
        parts = []
        response = await self._caller.ask_json("GET", "/v1/files", {"limit": 1})
        for direction in self._total_bytes:
            count = response[f"{direction}_bytes"]  # a restart resets it
            new_bytes = max(0, count - self._last_counts.get(direction, count))
            self._last_counts[direction] = count
            self._total_bytes[direction] += new_bytes
            if self._total_bytes[direction] >= _MEGABYTE:
                rate = f" at {new_bytes / seconds / _MEGABYTE:.1f} MB/s" if new_bytes else ""
                parts.append(f"{self._total_bytes[direction] // _MEGABYTE} MB {direction}{rate}")
        self.progress_texts = parts
