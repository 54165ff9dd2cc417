"""Delivers a task's output together with the files that it names.

The seller hands them to f+1 committee members, and a member signs a storage receipt for the output
only once it holds them all.
"""

from collections import deque
from collections.abc import Collection
from contextlib import suppress

import trio

from crdt.facts.tasks import FileRef
from econode.formats.file_calls import find_files
from econode.formats.file_list import LABEL
from econode.formats.pack_format import (
    OUTPUT,
    PACK_ITEMS_MAX,
    RESULT_LABEL,
    InvalidPack,
    decode_results,
)
from node.network.replication.blob_store import BlobAbsent
from node.network.replication.file_transfers import HOLDS_AT_ONCE, FileUnavailable
from node.network.replication.receipts import NotHeld
from node.place import Place
from node.services.files import Files
from protocols.bounded import put_newest
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.tasks.files.tree import rank_holders

FETCH_BASE_SECONDS, FETCH_BYTES_PER_SECOND = 10.0, 5 << 20
"""A member is expected to fetch the files within FETCH_BASE_SECONDS plus their transfer time at
this rate. Whenever that much time passes without success, one more member is asked.
"""
TRIES, _RETRY_SECONDS = 4, 5.0
"""How often a member that does not answer is asked (it may be restarting), and the pause between
the attempts.
"""
QUEUED_REQUESTS_MAX = 32
"""The most requests for receipts that a member queues for one seller."""
_OUTPUTS_MAX = 4_096
_INLINE_BYTES_MAX = 4_096
"""Searching a smaller output takes less time than handing it to a thread."""


def list_output_files(output: bytes) -> set[FileRef]:
    """The files that a task's output names, in all results if the task has many inputs."""
    results = [output]
    count = int.from_bytes(output[len(RESULT_LABEL) : len(RESULT_LABEL) + 4])
    if output.startswith(RESULT_LABEL) and count <= PACK_ITEMS_MAX and LABEL in output:
        with suppress(InvalidPack):  # a malformed result names no files for the buyer either
            results = [data for status, data in decode_results(output, count) if status == OUTPUT]
    return {FileRef(file.root, file.size) for data in results for file in find_files(data)}


class Deliveries:
    """Delivers outputs as a seller, and signs receipts for them as a member, in one committee."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._files = place.services[Files]
        self._requests: dict[bytes, deque[bytes]] = {}
        self.output_files: dict[bytes, list[bytes]] = {}
        """For the latest outputs with a receipt of this member: the roots of their files."""
        self._nursery: trio.Nursery | None = None
        place.receipts.on_delivery = self._queue_request

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            try:
                await trio.sleep_forever()
            finally:
                self._nursery = None

    async def _read(self, output: bytes) -> set[FileRef]:
        data = await self._place.node.blobs.store.get(output)
        if len(data) <= _INLINE_BYTES_MAX:
            return list_output_files(data)
        return await trio.to_thread.run_sync(list_output_files, data)

    # --- as a member --------------------------------------------------------------------------

    def _queue_request(self, peer: bytes, output: bytes) -> None:
        if self._nursery is not None:
            if peer not in self._requests:
                self._nursery.start_soon(self._answer_requests, peer)
            self._requests.setdefault(peer, deque(maxlen=QUEUED_REQUESTS_MAX)).append(output)

    async def _answer_requests(self, peer: bytes) -> None:
        try:
            while self._requests[peer]:
                output = self._requests[peer].popleft()
                with suppress(BlobAbsent):
                    if all(map(self._holds, files := await self._read(output))):
                        roots = [file.root for file in files]
                        put_newest(self.output_files, output, roots, _OUTPUTS_MAX)
                        self._place.receipts.send_receipt(
                            peer, (output, compute_digest_with_files(output))
                        )
        finally:
            del self._requests[peer]

    def _holds(self, file: FileRef) -> bool:
        store = self._files.store
        return store.find(file) is not None and not store.entries[file].is_private

    # --- as the executor ----------------------------------------------------------------------

    async def deliver(self, output: bytes, size: int, others: Collection[bytes]) -> list[bytes]:
        """Deliver a stored output and its files to members among `others`; returns the receipts.

        Raises NotHeld if it is worth trying again, and FileUnavailable otherwise.
        """
        place = self._place
        blob = {output: size}
        needed = place.committee.f + 1
        if place.committee.is_member(place.node.key.public):
            needed -= 1
        try:
            files = await self._read(output) if needed else set()
        except BlobAbsent as error:
            raise FileUnavailable(str(error)) from None
        if not files:
            return await place.receipts.gather(blob, others, with_files=True)
        if not all(map(self._holds, files)):
            raise FileUnavailable("the result names a file that this node lacks")
        ranked = list(rank_holders(output, others))
        holders = list[bytes]()
        silent = set[bytes]()
        while await self._find_holders(files, ranked, holders, silent, needed):
            with suppress(NotHeld):
                return await place.receipts.gather(blob, holders, with_files=True)
            needed = len(holders) + 1
        unreachable = silent.difference(holders)
        nobody_refused = len(unreachable) + len(holders) == len(ranked)
        if unreachable and nobody_refused:
            raise NotHeld(f"{len(unreachable)} members do not answer, and are asked again")
        raise FileUnavailable(
            f"too few members took its files of {sum(file.size for file in files)} bytes: they are"
            " away, or lack room ([storage] file_store_bytes_max)"
        )

    async def _find_holders(
        self,
        files: set[FileRef],
        ranked: list[bytes],
        holders: list[bytes],
        silent: set[bytes],
        needed: int,
    ) -> bool:
        """Ask the members in `ranked` to hold all files, until `holders` has `needed` entries.

        Returns whether that succeeded. Members that do not answer are added to `silent`.
        """
        candidates = deque(key for key in ranked if key not in holders)
        active_searches = 0
        pause_s = (
            FETCH_BASE_SECONDS + needed * sum(file.size for file in files) / FETCH_BYTES_PER_SECOND
        )

        async def find_one() -> None:
            nonlocal active_searches
            active_searches += 1
            while candidates:
                member = candidates.popleft()
                if await self._hand(files, member, silent):
                    holders.append(member)
                    break
            active_searches -= 1
            if len(holders) >= needed or not (active_searches or candidates):
                nursery.cancel_scope.cancel()

        connected = {link.peer for link in self._place.node.transport.links() if link.connected}
        candidates = deque(sorted(candidates, key=lambda key: key not in connected))
        async with trio.open_nursery() as nursery:
            for _ in range(needed - len(holders)):
                nursery.start_soon(find_one)
            while candidates:
                await trio.sleep(pause_s)
                nursery.start_soon(find_one)
        return len(holders) >= needed

    async def _hand(self, files: set[FileRef], member: bytes, silent: set[bytes]) -> bool:
        """Whether the member takes all files. If it does not answer, it is added to `silent`."""
        remaining = iter(files)

        async def offer_remaining() -> None:
            for file in remaining:
                if not (is_held := await self._offer(file, member)):
                    if is_held is None:
                        silent.add(member)
                    nursery.cancel_scope.cancel()
                    return

        async with trio.open_nursery() as nursery:
            for _ in range(min(len(files), HOLDS_AT_ONCE)):
                nursery.start_soon(offer_remaining)
        return not nursery.cancel_scope.cancel_called

    async def _offer(self, file: FileRef, member: bytes) -> bool | None:
        """Whether the member takes the file; None if it does not answer."""
        unanswered = 0
        while unanswered < TRIES:
            answer = await self._files.transfers.offer(file, member, FETCH_BASE_SECONDS)
            if answer is None:
                unanswered += 1
                await trio.sleep(_RETRY_SECONDS)
            elif answer is not False:  # True, or a refusal with its free bytes
                return answer is True
        return None
