"""Fetches and compares the results of a task whose numbers may differ within a tolerance.

A checker (`verifier` in the code) compares its own result with the seller's (`claimed`) to reach a
verdict. The buyer or the seller compares them again to accept or refuse that verdict.

A task may have many inputs, its items. Each item's result is hashed into a Merkle leaf. A checker
reruns some items, and "proves" one of its results: it reveals that leaf, and makes the bytes
available for others to compare.
"""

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
"""One download or upload may take a third of the time that remains until the deadline.

A checker that withholds its result must not make others miss their deadline.
"""
_EMPTY = hashlib.sha256(b"").digest()


def compare_results(
    place: Place, box: bytes, claimed: bytes, found: bytes, tolerance: int
) -> str | None:
    """Describe how a checker's result differs from the seller's; None if within the tolerance.

    `box` holds the key to encrypted results, unless this node is their buyer. Call it in a thread.
    """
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
    """Fetch the output that a checker proved as Merkle `leaf`; None if unavailable in time."""
    digest = leaf[-32:]
    members = place.committee.members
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
    """Compares the results of one task, for one duty (an action that this node owes).

    Its methods raise BlobUnavailable or StoreFull.
    """

    def __init__(self, place: Place, task: Task, duty: Duty) -> None:
        self._place = place
        self._task = task
        self._duty = duty

    async def fetch_claimed(self) -> list[ItemResult]:
        """The seller's results, one for each input; empty if its output is malformed."""
        node = self._place.node
        duty = self._duty
        holders = [key for key in duty.holders if key != node.key.public]
        data = await node.blobs.fetch_stated(duty.output, duty.output_bytes, holders)
        try:
            if duty.items > 1:
                return decode_results(data, duty.items)
            return [(OUTPUT, data)]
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
        """Compare a checker's `own` results with the seller's, and return the checker's verdict.

        The verdict reveals one of the checker's results. If that result is not identical to the
        seller's, its bytes are also pushed to members, so that others can compare them.
        """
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
        """The checkers whose proven results are unavailable, or not close to the seller's."""
        asked = list_asked(self._task)
        claimed = await self.fetch_claimed()
        refused = set()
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
        """Find another checker that has disputed item `number` with a result close to `own`."""
        for check in list_dissents(self._task):
            if check.item == number and check.party != self._place.node.key.public:
                found = await self._fetch(check)
                if found is not None and await self._compare((OUTPUT, found), own):
                    return check.party
        return None

    async def _show(self, output: bytes) -> None:
        """Push an output to f+1 members, since others may have no connection to this node."""
        node = self._place.node
        committee = self._place.committee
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
