"""Fetches and compares the results of a task with a tolerance: for a verifier's verdict, and for
the requester's or the executor's answer about that verdict."""

import hashlib
from collections.abc import Sequence
from contextlib import suppress

import trio

from crdt.facts.tasks import TOLERANCE_ONE
from econode.formats.pack_format import OUTPUT, InvalidPack, ItemResult, decode_results
from identity.errors import InvalidSeal
from node.place import Place
from node.replication.blobs import BlobUnavailable
from node.work.closeness import find_difference
from node.work.patience import compute_left_s
from protocols.agents.spot import Finding, choose_shown
from protocols.economy.checking.tolerance import list_dissents
from protocols.economy.model import Duty, Task
from protocols.economy.operations.operation import BLOB_BYTES_MAX
from protocols.economy.sampling import Check, is_contradiction
from protocols.economy.tasks.tolerance import list_asked

_TRANSFER_PARTS = 3
"""One verifier's result may travel for this part of the time that is left: a verifier that holds
it back must not make others miss their deadline."""
_EMPTY = hashlib.sha256(b"").digest()


def compare_results(
    place: Place, box: bytes, claimed: bytes, found: bytes, tolerance: int
) -> str | None:
    """Describe how a verifier's result differs from the executor's beyond the tolerance; None if it
    does not. `box` holds the key to encrypted results, unless this node is their requester. Call it
    in a thread."""
    seals = place.node.seals
    try:
        first, second = (
            seals.open_given(box, each)[1] if box else seals.open_own(each) or each
            for each in (claimed, found)
        )
    except InvalidSeal:
        return "one of the results cannot be decrypted"
    return find_difference(first, second, tolerance / TOLERANCE_ONE)


async def fetch_shown(
    place: Place, verifier: bytes, leaf: bytes, size: int, seconds: float
) -> bytes | None:
    """The output that a verifier has proven as `leaf`; None if it is not to be had in time."""
    digest, members = leaf[-32:], place.committee.members
    if leaf[0] != OUTPUT or size > BLOB_BYTES_MAX:
        return None
    if digest == _EMPTY:
        return b""
    holders = [verifier, *members] if verifier in members else [*members, verifier]
    others = [key for key in dict.fromkeys(holders) if key != place.node.key.public]
    with trio.move_on_after(seconds), suppress(BlobUnavailable):
        return await place.node.blobs.fetch(digest, size, others)
    return None


class Comparer:
    """Compares results for one duty of a task with a tolerance. Its methods raise BlobUnavailable
    or StoreFull."""

    def __init__(self, place: Place, task: Task, duty: Duty) -> None:
        self._place, self._task, self._duty = place, task, duty

    async def fetch_claimed(self) -> list[ItemResult]:
        """The executor's results; none if its output is no result of the pack."""
        node, duty = self._place.node, self._duty
        holders = [key for key in duty.holders if key != node.key.public]
        data = await node.blobs.fetch_stated(duty.output, duty.output_bytes, holders)
        try:
            return decode_results(data, duty.items) if duty.items > 1 else [(OUTPUT, data)]
        except InvalidPack:
            return []

    async def judge(
        self,
        salt: bytes,
        own: Sequence[ItemResult],
        leaves: Sequence[bytes],
        claimed: Sequence[ItemResult],
        claimed_leaves: Sequence[bytes],
    ) -> Finding:
        """A verifier's verdict on its `own` results. If the one that it proves has another digest
        than the executor's, members hold it afterwards."""
        numbers = self._task.checking.list_run(self._task, salt)
        if not numbers:
            return Finding()
        unequal = [
            at for at, n in enumerate(numbers) if is_contradiction(leaves[at], claimed_leaves[n])
        ]
        differing = await trio.to_thread.run_sync(
            lambda: [at for at in unequal if not self._is_close(claimed[numbers[at]], own[at])]
        )
        at = choose_shown(self._task, salt, differing)
        if at not in unequal or own[at][0] != OUTPUT:
            return Finding(tuple(differing), at)
        await self._show(own[at][1])
        near = await self._find_near(numbers[at], own[at]) if differing else None
        return Finding(tuple(differing), at, len(own[at][1]), near)

    async def list_refused(self) -> tuple[bytes, ...]:
        """The verifiers whose proven results are not close to the executor's, as they said."""
        asked, claimed, refused = list_asked(self._task), await self.fetch_claimed(), set()
        for check in asked:
            found = await self._fetch(check)
            is_close = claimed and found is not None
            if not is_close or not await self._compare(claimed[check.item], (OUTPUT, found or b"")):
                refused.add(check.party)
        return tuple(sorted(refused))

    def _is_close(self, reference: ItemResult, other: ItemResult) -> bool:
        given = (self._duty.key, reference[1], other[1], self._task.terms.tolerance or 0)
        return reference[0] == other[0] == OUTPUT and compare_results(self._place, *given) is None

    async def _compare(self, reference: ItemResult, other: ItemResult) -> bool:
        return await trio.to_thread.run_sync(self._is_close, reference, other)

    async def _find_near(self, number: int, own: ItemResult) -> bytes | None:
        """A verifier that has disputed this item with a result that is close to `own`."""
        for check in list_dissents(self._task):
            if check.item == number and check.party != self._place.node.key.public:
                found = await self._fetch(check)
                if found is not None and await self._compare((OUTPUT, found), own):
                    return check.party
        return None

    async def _show(self, output: bytes) -> None:
        """Others may have no connection to this node, so f+1 members get the output."""
        node, committee = self._place.node, self._place.committee
        digest = await node.blobs.store.put(output)
        others = [key for key in committee.members if key != node.key.public]
        wanted = committee.f + 1 - committee.is_member(node.key.public)
        with trio.move_on_after(self._compute_transfer_s()):
            await node.blobs.push(digest, len(output), others if output else (), wanted)

    async def _fetch(self, check: Check) -> bytes | None:
        seconds = self._compute_transfer_s()
        return await fetch_shown(self._place, check.party, check.found, check.found_bytes, seconds)

    def _compute_transfer_s(self) -> float:
        return max(0.0, compute_left_s(self._place.chain.state, self._duty)) / _TRANSFER_PARTS
