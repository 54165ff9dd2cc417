"""Shows one item of a pack as a task of its own, under the id `TASK.NUMBER`.

A pack is a task with many inputs, and an item is one of those inputs.
"""

import hashlib
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import trio
from msgspec.structs import replace

from crdt.facts.tasks import PackRoot
from crdt.log import compute_path
from crdt.tasks import TaskRow, find_failure_code
from econode.formats import failure_codes
from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    REJECTED,
    InvalidPack,
    ItemResult,
    compute_price_share,
    decode_items,
    decode_results,
)
from node.ledger.audit.proven import ProvenItem
from node.network.replication.blob_store import BlobAbsent, StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.place import Place
from node.problem import Problem
from node.schemas.tasks import Task
from node.tasks.failures import describe_rejection
from node.tasks.logs import read_task_log
from protocols.bounded import put_newest
from protocols.tasks.packs import encode_pack_output, list_leaves

CACHED_BYTES_MAX, CACHED_MAX = 64 << 20, 64
"""Limits of the cache of decoded packs. A pack's items are usually requested one after another."""
LOG_PIECES_MAX = 8
"""The most requests that are made to read a seller's standard error. An honest seller keeps only
half as many pieces.
"""
FETCH_SECONDS_MAX = 60.0
_FAILED_LINE = re.compile(r"^item (\d{1,9}): (.*)$", re.MULTILINE)
"""Matches a line such as `item 7: KeyError` in a seller's standard error."""


@dataclass(slots=True)
class _Pack:
    """A decoded pack with its results. `details` holds the seller's messages about failed items,
    once they have been fetched."""

    results: list[ItemResult]
    size_bytes: int
    items: list[bytes] | None = None
    details: dict[int, str] | None = None


def split_id(name: str) -> tuple[str, int | None]:
    """Split `TASK.NUMBER` into the task's id (or id prefix) and the item's number, if any."""
    prefix, dot, number = name.partition(".")
    return prefix, int(number) if dot else None


class Items:
    """Describes, reads and proves the items of packs in one committee. `fetch_output` gets the
    result of a task. Each method may raise Problem."""

    def __init__(self, place: Place, fetch_output: Callable[[TaskRow], Awaitable[bytes]]) -> None:
        self._place = place
        self._fetch_output = fetch_output
        self._packs: dict[tuple[bytes, bytes], _Pack] = {}

    async def describe(self, row: TaskRow, whole: Task, number: int) -> Task:
        """Describe item `number` of the pack that `whole` describes."""
        check_number(row, number)
        item = replace(
            whole,
            id=f"{whole.id}.{number}",
            items=None,
            budget=compute_price_share(row.budget, row.items, number),
            price=None if row.price is None else compute_price_share(row.price, row.items, number),
            input=None,
            input_bytes=None,
        )
        if row.output is None:
            is_disputed = find_failure_code(row) == failure_codes.NOT_REPRODUCIBLE
            return replace(item, left_out=row.state == "failed" and not is_disputed)
        pack = await self._load(row)
        status, payload = pack.results[number]
        if pack.items or self._place.node.blobs.store.store.has(row.input):
            data = (await self._load_items(row, pack))[number]
            item = replace(item, input=hashlib.sha256(data).hexdigest(), input_bytes=len(data))
        if status == OUTPUT:
            return replace(
                item, output=hashlib.sha256(payload).hexdigest(), output_bytes=len(payload)
            )
        item = replace(item, state="failed", grade=None, output=None, output_bytes=None)
        if status == REJECTED:
            reason = await self._explain_rejection(row, pack, number)
            return replace(item, reason=reason, reason_code=failure_codes.INPUT_REJECTED)
        reason = "the agent gave no result for this input of the pack; submit the input alone"
        return replace(
            item, price=0, left_out=True, reason=reason, reason_code=failure_codes.LEFT_OUT
        )

    async def get_output(self, row: TaskRow, number: int) -> bytes | None:
        """The item's output; None if it has none."""
        check_number(row, number)
        if row.output is None:
            return None
        status, payload = (await self._load(row)).results[number]
        return payload if status == OUTPUT else None

    async def list_rejections(self, row: TaskRow) -> dict[int, str]:
        """The reason for each rejected item of a pack that has a result, by item number."""
        pack = await self._load(row)
        numbers = (n for n, (status, _) in enumerate(pack.results) if status == REJECTED)
        return {number: await self._explain_rejection(row, pack, number) for number in numbers}

    async def prove(self, row: TaskRow, number: int) -> ProvenItem:
        """The Merkle proof of an item in a pack with a result: its leaf, and the path to the
        root."""
        pack = await self._load(row)
        items = await self._load_items(row, pack)
        leaves = await trio.to_thread.run_sync(list_leaves, items, pack.results)
        path = await trio.to_thread.run_sync(compute_path, leaves, number)
        leaf = leaves[number]  # one leading byte, then the digests of the input and the output
        return ProvenItem(
            input=leaf[1:33].hex(),
            output=leaf[33:].hex(),
            path=tuple(sibling.hex() for sibling in path),
        )

    async def check_delivery(self, row: TaskRow, revealed: PackRoot | None) -> None:
        """Raise Problem unless the delivered bytes match `revealed`, the seller's summary of the
        pack's results. The price depends on that summary's count of left-out items."""
        pack = await self._load(row)
        items = await self._load_items(row, pack)
        _, actual = await trio.to_thread.run_sync(encode_pack_output, items, pack.results)
        has_invalid_status = any(status not in (OUTPUT, LEFT_OUT) for status, _ in pack.results)
        if actual.pack != revealed or has_invalid_status:
            raise _explain_invalid(row, "its items differ from what the executor signed")

    async def _load(self, row: TaskRow) -> _Pack:
        assert row.output is not None
        if (key := (row.task, row.output)) in self._packs:
            return self._packs[key]
        output = await self._fetch_output(row)
        try:
            pack = _Pack(decode_results(output, row.items), row.input_bytes + len(output))
        except InvalidPack as error:
            raise _explain_invalid(row, str(error)) from None
        cached_bytes = sum(cached.size_bytes for cached in self._packs.values())
        if cached_bytes + pack.size_bytes > CACHED_BYTES_MAX:
            self._packs.clear()
        put_newest(self._packs, key, pack, CACHED_MAX)
        return pack

    async def _load_items(self, row: TaskRow, pack: _Pack) -> list[bytes]:
        """Fetch and decode the pack's inputs. Nodes delete inputs sooner than results, so code that
        only reads a result must not need this method.
        """
        if pack.items is None:
            try:
                pack.items = decode_items(await self._fetch_input(row), row.items)
            except InvalidPack as error:
                raise _explain_invalid(row, str(error)) from None
        return pack.items

    async def _fetch_input(self, row: TaskRow) -> bytes:
        node = self._place.node
        reason = "no member delivered it in time"
        holders = [key for key in self._place.committee.members if key != node.key.public]
        with trio.move_on_after(FETCH_SECONDS_MAX):
            try:
                return await node.blobs.fetch(row.input, row.input_bytes, holders)
            except (BlobUnavailable, BlobAbsent, StoreFull) as error:
                reason = str(error)
        raise Problem(
            "result-unavailable",
            f"the inputs of the item's pack cannot be fetched: {reason}",
            remedy="see `econode peers`: are the members connected?",
            status=503,
        )

    async def _explain_rejection(self, row: TaskRow, pack: _Pack, number: int) -> str:
        if pack.details is None:
            lines = _FAILED_LINE.findall(await self._read_log(row))
            pack.details = {int(index): detail for index, detail in lines}
        _, payload = pack.results[number]
        code = payload[:64].decode(errors="replace")
        return describe_rejection(code, pack.details.get(number, ""), row.winner or b"")

    async def _read_log(self, row: TaskRow) -> str:
        """The seller's standard error; empty if it is unavailable."""
        text = ""
        agent = None
        offset = 0
        for _ in range(LOG_PIECES_MAX):
            try:
                piece = await read_task_log(self._place, row, agent, offset)
            except Problem:
                break
            text = text + piece.text
            agent = piece.agent
            offset = piece.offset
            if not piece.more:
                break
        return text


def check_number(row: TaskRow, number: int) -> None:
    """Raise Problem unless the task is a pack with an item of this number."""
    if row.items == 1 or number >= row.items:
        contents = "one input" if row.items == 1 else f"the items 0 to {row.items - 1}"
        raise Problem(
            "not-found",
            f"task {row.task.hex()[:16]} has no item {number}: it has {contents}",
            remedy="leave out the dot and the number to name the whole task",
            status=404,
        )


def _explain_invalid(row: TaskRow, reason: str) -> Problem:
    return Problem(
        "invalid-pack",
        f"the agent delivered no valid result for the pack {row.task.hex()[:16]}: {reason}",
        remedy="reject it (`econode task reject TASK`), and submit its inputs again",
        status=409,
    )
