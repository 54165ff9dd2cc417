"""In which order blobs leave a full store. What this node paid for goes last, and its owner is
told."""

import logging
import time
from collections import OrderedDict
from collections.abc import Iterator

from node.logger.lines import about

logger = logging.getLogger("econode.blobs")

TOLD_SECONDS = 86_400.0
"""How long `list_alarms` tells of results that are gone."""


class SpareBlobs:
    """Blobs that nobody pinned, those first that were not used for longest."""

    def __init__(self) -> None:
        self.plain: OrderedDict[bytes, None] = OrderedDict()
        self._paid: OrderedDict[bytes, None] = OrderedDict()
        self._kept: set[bytes] = set()
        """What was paid for, pinned or not."""
        self._gone, self._gone_at = 0, 0.0

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._choose(digest)

    def __iter__(self) -> Iterator[bytes]:
        yield from self.plain
        yield from self._paid

    def add(self, digest: bytes) -> None:
        self._choose(digest)[digest] = None

    def remove(self, digest: bytes) -> None:
        del self._choose(digest)[digest]

    def touch(self, digest: bytes) -> None:
        """It was used now."""
        self._choose(digest).move_to_end(digest)

    def keep(self, digest: bytes) -> None:
        """Let it leave last."""
        is_spare = digest in self
        if is_spare:
            self.remove(digest)
        self._kept.add(digest)
        if is_spare:
            self.add(digest)

    def forget(self, digest: bytes) -> None:
        """It is no longer in the store."""
        self._kept.discard(digest)

    def pick(self) -> bytes:
        """The one that makes room now; whoever paid for it is told."""
        digest = next(iter(self))
        if digest in self._kept:
            self._gone, self._gone_at = self._gone + 1, time.monotonic()
            logger.warning(
                "the blob store (for task inputs and results) is full: result %s, which this node"
                " paid for, is deleted",
                digest.hex()[:16],
                extra=about("result_deleted", blob=digest.hex()),
            )
        return digest

    def list_alarms(self) -> list[str]:
        """What the owner should know, in words."""
        if not self._gone or time.monotonic() - self._gone_at > TOLD_SECONDS:
            return []
        alarm = (
            f"the blob store is full, and results that this node paid for were deleted "
            f"({self._gone}): save what you need (econode task result), and raise [storage] "
            "blob_store_bytes_max"
        )
        return [alarm]

    def _choose(self, digest: bytes) -> OrderedDict[bytes, None]:
        return self._paid if digest in self._kept else self.plain
