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
from node.agents.work.closeness import find_difference
from node.agents.work.patience import compute_left_s
from node.network.replication.blobs import BlobUnavailable
from node.place import Place
from protocols.agents.spot import SpotFinding, choose_item_to_prove
from protocols.ledger.checking.tolerance import list_dissents
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import BLOB_BYTES_MAX
from protocols.ledger.sampling import Check, is_contradiction
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.tolerance import list_pending_checks

_TRANSFER_TIME_DIVISOR = 3
"""One download or upload may take a third of the time that remains until the deadline.

A checker that withholds its result must not make others miss their deadline.
"""
_EMPTY_DIGEST = hashlib.sha256(b"").digest()


def compare_results(
    place: Place, box: bytes, claimed: bytes, recomputed: bytes, tolerance: int
) -> str | None:
    """Describe how a checker's result differs from the seller's; None if within the tolerance.

    `box` holds the key to encrypted results, unless this node is their buyer. Call it in a thread.
    """
    seals = place.node.seals
    try:
        first, second = (
            seals.open_given(box, result)[1] if box else seals.open_own(result) or result
            for result in (claimed, recomputed)
        )
    except InvalidSeal:
        return "one of the results cannot be decrypted"
    return find_difference(first, second, tolerance / TOLERANCE_ONE)


async def fetch_proven_output(
    place: Place, verifier: bytes, leaf: bytes, size: int, seconds: float
) -> bytes | None:
    """Fetch the output that a checker proved as Merkle `leaf`; None if unavailable in time."""
    digest = leaf[-32:]
    members = place.committee.members
    if leaf[0] != OUTPUT or size > BLOB_BYTES_MAX:
        return None
    if digest == _EMPTY_DIGEST:
        return b""
    holders = [verifier, *members] if verifier in members else [*members, verifier]
    others = [key for key in dict.fromkeys(holders) if key != place.node.key.public]
    with trio.move_on_after(seconds), suppress(BlobUnavailable):
        return await place.node.blobs.fetch(digest, size, others)
    return None


class TaskComparer:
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
        data = await node.blobs.fetch_with_untrusted_size(duty.output, duty.output_bytes, holders)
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
    ) -> SpotFinding:
        """Compare a checker's `own` results with the seller's, and return the checker's verdict.

        The verdict reveals one of the checker's results. If that result is not identical to the
        seller's, its bytes are also pushed to members, so that others can compare them.
        """
        rerun_items = self._task.checking.list_run(self._task, salt)
        if not rerun_items:
            return SpotFinding()
        unequal = [
            index
            for index, number in enumerate(rerun_items)
            if is_contradiction(leaves[index], claimed_leaves[number])
        ]
        differing = await trio.to_thread.run_sync(
            lambda: [
                index
                for index in unequal
                if not self._is_close(claimed[rerun_items[index]], own[index])
            ]
        )
        index = choose_item_to_prove(self._task, salt, differing)
        if index not in unequal:
            return SpotFinding(tuple(differing), index)
        kind, output = own[index]
        if kind != OUTPUT:
            return SpotFinding(tuple(differing), index)
        await self._push_to_members(output)
        agreeing_checker = (
            await self._find_agreeing_checker(rerun_items[index], own[index]) if differing else None
        )
        return SpotFinding(tuple(differing), index, len(output), agreeing_checker)

    async def list_refused(self) -> tuple[bytes, ...]:
        """The checkers whose proven results are unavailable, or not close to the seller's."""
        checks = list_pending_checks(self._task)
        claimed = await self.fetch_claimed()
        refused = set()
        for check in checks:
            proven = await self._fetch(check)
            if (
                not claimed
                or proven is None
                or not await self._compare(claimed[check.item], (OUTPUT, proven))
            ):
                refused.add(check.party)
        return tuple(sorted(refused))

    def _is_close(self, reference: ItemResult, other: ItemResult) -> bool:
        reference_kind, reference_data = reference
        other_kind, other_data = other
        if reference_kind != OUTPUT or other_kind != OUTPUT:
            return False
        tolerance = self._task.terms.tolerance or 0
        difference = compare_results(
            self._place, self._duty.key, reference_data, other_data, tolerance
        )
        return difference is None

    async def _compare(self, reference: ItemResult, other: ItemResult) -> bool:
        return await trio.to_thread.run_sync(self._is_close, reference, other)

    async def _find_agreeing_checker(self, number: int, own: ItemResult) -> bytes | None:
        """Find another checker that has disputed item `number` with a result close to `own`."""
        for check in list_dissents(self._task):
            if check.item == number and check.party != self._place.node.key.public:
                proven = await self._fetch(check)
                if proven is not None and await self._compare((OUTPUT, proven), own):
                    return check.party
        return None

    async def _push_to_members(self, output: bytes) -> None:
        """Push an output to f+1 members, since others may have no connection to this node."""
        node = self._place.node
        committee = self._place.committee
        digest = await node.blobs.store.put(output)
        node.blobs.recipients.add([(digest, self._task.requester)])
        others = [key for key in committee.members if key != node.key.public]
        copies = committee.f + 1 - committee.is_member(node.key.public)
        with trio.move_on_after(self._compute_transfer_s()):
            await node.blobs.push(digest, len(output), others if output else (), copies)

    async def _fetch(self, check: Check) -> bytes | None:
        seconds = self._compute_transfer_s()
        return await fetch_proven_output(
            self._place, check.party, check.found, check.found_bytes, seconds
        )

    def _compute_transfer_s(self) -> float:
        return (
            max(0.0, compute_left_s(self._place.chain.state, self._duty)) / _TRANSFER_TIME_DIVISOR
        )
