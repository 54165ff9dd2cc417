"""The eviction order of a full blob store.

Results that this node paid for are evicted last, and with an alarm for the owner.
"""

import logging
import time
from collections import OrderedDict
from collections.abc import Iterator

from node.logger.lines import about

logger = logging.getLogger("econode.blobs")

TOLD_SECONDS = 86_400.0
"""How long `list_alarms` reports evicted results."""


class SpareBlobs:
    """The unpinned blobs: the least recently used first, and paid results after all others."""

    def __init__(self) -> None:
        self.plain: OrderedDict[bytes, None] = OrderedDict()
        self._paid_queue: OrderedDict[bytes, None] = OrderedDict()
        self._paid_digests: set[bytes] = set()
        """The blobs that this node paid for, pinned or not."""
        self._paid_evictions = 0
        self._last_eviction_at = 0.0

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._get_queue(digest)

    def __iter__(self) -> Iterator[bytes]:
        yield from self.plain
        yield from self._paid_queue

    def add(self, digest: bytes) -> None:
        self._get_queue(digest)[digest] = None

    def remove(self, digest: bytes) -> None:
        del self._get_queue(digest)[digest]

    def touch(self, digest: bytes) -> None:
        """Mark the blob as just used."""
        self._get_queue(digest).move_to_end(digest)

    def keep(self, digest: bytes) -> None:
        """Mark the blob as paid for, so that it is evicted last."""
        is_spare = digest in self
        if is_spare:
            self.remove(digest)
        self._paid_digests.add(digest)
        if is_spare:
            self.add(digest)

    def forget(self, digest: bytes) -> None:
        """Drop the paid mark of a blob that has left the store."""
        self._paid_digests.discard(digest)

    def pick(self) -> bytes:
        """The next blob to evict. Logs a warning if this node paid for it."""
        digest = next(iter(self))
        if digest in self._paid_digests:
            self._paid_evictions = self._paid_evictions + 1
            self._last_eviction_at = time.monotonic()
            logger.warning(
                "the blob store (for task inputs and results) is full: result %s, which this node"
                " paid for, is deleted",
                digest.hex()[:16],
                extra=about("result_deleted", blob=digest.hex()),
            )
        return digest

    def list_alarms(self) -> list[str]:
        """An alarm for the owner if paid results were evicted recently."""
        if not self._paid_evictions or time.monotonic() - self._last_eviction_at > TOLD_SECONDS:
            return []
        alarm = (
            f"the blob store is full, and results that this node paid for were deleted "
            f"({self._paid_evictions}): save what you need (econode task result),"
            " and raise [storage] "
            "blob_store_bytes_max"
        )
        return [alarm]

    def _get_queue(self, digest: bytes) -> OrderedDict[bytes, None]:
        return self._paid_queue if digest in self._paid_digests else self.plain
