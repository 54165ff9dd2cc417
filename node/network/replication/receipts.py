"""Storage receipts: committee members sign that they hold a task's input or output (a blob).

A node pushes its blobs to members and gathers f+1 receipts for each, so that at least one honest
member holds it.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping

import trio

from identity import envelope, schema
from identity.envelope import Context, Statement
from identity.errors import EconodeError
from identity.keys import PrivateKey
from node.network.replication.blobs import BlobExchange
from node.pbft.waiters import await_committee
from protocols.ledger.operations.operation import RECEIPT_KIND, STATEMENT_EPOCH, StorageReceipt
from protocols.ledger.operations.receipts import check_receipt, compute_digest_with_files
from protocols.messages import GiveReceipt, Hop, WantReceipt
from protocols.pbft.committee import Committee

BLOBS_MAX = 64
ANSWER_SECONDS_MAX = 10.0
SPARE_SECONDS_MAX = 1.0
"""After f+1 receipts have arrived, how long to wait for one more. The spare one helps if a signer
leaves the committee before the tasks are opened.
"""
PUSH_SECONDS_MAX = 60.0


class NotHeld(EconodeError):
    """Too few members took an input blob in time."""


class Receipts:
    """Signs receipts for the blobs that this node stores, and gathers other members' receipts."""

    def __init__(
        self,
        get_committee: Callable[[], Committee],
        key: PrivateKey,
        blobs: BlobExchange,
        send: Callable[[bytes, Hop], None],
    ) -> None:
        self._get_committee = get_committee
        self._key = key
        self._blobs = blobs
        self._send = send
        self._answers: dict[bytes, dict[bytes, StorageReceipt]] = {}
        """The verified receipts of each member that was asked."""
        self._arrived = trio.Event()
        self._request_lock = trio.Lock()
        self.on_delivery: Callable[[bytes, bytes], None] = lambda *_: None
        """Called with a peer and an output's digest when the peer wants a receipt that also covers
        the files which that output names.
        """

    @property
    def _committee(self) -> Committee:
        return self._get_committee()

    def handle(self, peer: bytes, message: WantReceipt | GiveReceipt) -> None:
        """Answer a request for a receipt, or record a receipt. Raises InvalidBytes if invalid."""
        match message:
            case WantReceipt():
                stored = [digest for digest in message.blobs if self._blobs.store.store.has(digest)]
                if not stored or not self._committee.is_member(self._key.public):
                    return
                if message.blobs == (stored[0], compute_digest_with_files(stored[0])):
                    self.on_delivery(peer, stored[0])
                else:
                    self.send_receipt(peer, stored)
            case GiveReceipt():
                signer, receipt = check_receipt(self._committee, message.receipt)
                if signer == peer and peer in self._answers:
                    self._answers[peer][message.receipt] = receipt
                    self._arrived.set()

    def send_receipt(self, peer: bytes, stored: Iterable[bytes]) -> None:
        self._send(peer, GiveReceipt(committee=self._committee.id, receipt=self._sign(stored).data))

    async def gather(
        self, blobs: Mapping[bytes, int], members: Collection[bytes], *, with_files: bool = False
    ) -> list[bytes]:
        """Push stored blobs (digest -> size) to `members`, and return receipts that show f+1
        members holding each blob. Raises NotHeld.

        `blobs` has up to BLOBS_MAX entries. With `with_files` it must be a single output, and the
        receipts also cover the files that the output names.
        """
        needed = self._committee.f + 1
        is_member = self._committee.is_member(self._key.public)
        with_files_digests = tuple(map(compute_digest_with_files, blobs)) if with_files else ()
        receipts = [self._sign([*sorted(blobs), *with_files_digests]).data] if is_member else []
        if is_member and needed == 1:
            return receipts
        others_wanted = needed if is_member else needed + 1  # one is a spare
        with await_committee():
            holders = await self._push(blobs, members, others_wanted)
            async with self._request_lock:  # concurrent calls would share `_answers`
                return receipts + await self._request_receipts(
                    blobs, holders, members, receipts, with_files_digests
                )

    async def _request_receipts(
        self,
        blobs: Mapping[bytes, int],
        holders: Mapping[bytes, set[bytes]],
        members: Collection[bytes],
        own_receipts: list[bytes],
        with_files_digests: tuple[bytes, ...],
    ) -> list[bytes]:
        needed = self._committee.f + 1
        self._answers = {peer: {} for peer in members}
        for peer in members:
            stored = tuple(digest for digest in sorted(blobs) if peer in holders[digest])
            if stored:
                self._send(
                    peer,
                    WantReceipt(committee=self._committee.id, blobs=stored + with_files_digests),
                )
        possible = len(own_receipts) + min(map(len, holders.values()), default=0)
        with_spare = min(needed + 1, possible)
        for wanted, seconds in ((needed, ANSWER_SECONDS_MAX), (with_spare, SPARE_SECONDS_MAX)):
            with trio.move_on_after(seconds):
                while not self._is_covered((*blobs, *with_files_digests), own_receipts, wanted):
                    self._arrived = trio.Event()
                    await self._arrived.wait()
        receipts = [answer for answers in self._answers.values() for answer in answers]
        is_covered = self._is_covered((*blobs, *with_files_digests), own_receipts, needed)
        self._answers = {}
        if not is_covered:
            raise NotHeld(f"fewer than {needed} members confirmed that they stored every input")
        return receipts

    async def _push(
        self, blobs: Mapping[bytes, int], members: Collection[bytes], needed: int
    ) -> dict[bytes, set[bytes]]:
        holders: dict[bytes, set[bytes]] = {digest: set() for digest in blobs}

        async def push(digest: bytes, size: int) -> None:
            holders[digest] = await self._blobs.push(
                digest, size, members, needed, PUSH_SECONDS_MAX
            )

        async with trio.open_nursery() as nursery:
            for digest, size in blobs.items():
                nursery.start_soon(push, digest, size)
        return holders

    def _is_covered(self, blobs: Iterable[bytes], own_receipts: list[bytes], needed: int) -> bool:
        """Whether each blob has `needed` holders. `own_receipts` has this node's, if any."""
        holders: Counter[bytes] = Counter()
        for answers in self._answers.values():
            holders.update({digest for receipt in answers.values() for digest in receipt.blobs})
        return all(len(own_receipts) + holders[digest] >= needed for digest in blobs)

    def _sign(self, blobs: Iterable[bytes]) -> Statement:
        committee = self._committee
        context = Context(committee.network, committee.id, STATEMENT_EPOCH, RECEIPT_KIND)
        return envelope.sign(self._key, context, schema.encode(StorageReceipt(tuple(blobs))))
