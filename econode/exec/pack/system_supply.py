"""Sends a seller the files of a system or image: all at once, or each when a run first reads it."""

import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from econode.exec import transfer
from econode.exec.display import Display, ProgressMeter, format_bytes
from econode.exec.formats import messages
from econode.exec.formats.manifest import count_bytes
from econode.exec.formats.messages import BATCH_BYTES, Done
from econode.exec.formats.system_messages import (
    BLOCK_BYTES,
    READS_AT_ONCE,
    AwaitReads,
    Reads,
    Stock,
    Stocked,
    Supply,
    SystemBlock,
    SystemFileIndex,
    SystemPart,
)
from econode.exec.link import SellerLink
from econode.exec.pack.environment import SystemFiles
from econode.exec.system.reading import ServedPart
from econode.functions.termination import start_thread
from econode.problem import Problem

_ROUNDS_MAX = 4
"""A seller that restarts loses the files that it had in part, so a few rounds may be needed."""
_SENDERS = 4
_DEMAND_BATCH_BYTES = 2 * BLOCK_BYTES
"""Smaller than other batches, since a file for which a run waits cannot overtake one."""
_DEMAND_LEVEL = 6
_RETRY_SECONDS = 1.0
_QUIET_SECONDS = 1.0


class _Piece(NamedTuple):
    """One block of a listed file."""

    part: ServedPart
    index_in_listing: int
    number: int
    size: int

    @property
    def file(self) -> SystemFileIndex:
        return SystemFileIndex(self.part.id, self.index_in_listing)


def _list_pieces(part: ServedPart, index: int) -> Iterator[_Piece]:
    """Nothing for an index that names no listed file."""
    if count := part.count_blocks(index):
        size = count_bytes(part.entries[index].recipe)
        for number in range(count):
            yield _Piece(part, index, number, min(BLOCK_BYTES, size - number * BLOCK_BYTES))


def _take_batch(pieces: deque[_Piece], size_max: int) -> list[_Piece]:
    batch: list[_Piece] = []
    size = 0
    while pieces and size < size_max and len(batch) < READS_AT_ONCE:
        batch.append(pieces.popleft())
        size += batch[-1].size
    return batch


def _read_batch(batch: Iterable[_Piece]) -> tuple[list[SystemBlock], list[_Piece]]:
    """The verified blocks, and one piece of each file that has changed since it was listed."""
    blocks = []
    changed = {}
    for piece in batch:
        if (data := piece.part.read_block(piece.index_in_listing, piece.number)) is None:
            changed[piece.file] = piece
        else:
            blocks.append(SystemBlock(piece.file, piece.number, data))
    for piece in changed.values():
        piece.part.distrust(piece.index_in_listing)
    return blocks, list(changed.values())


# --- the whole copy -------------------------------------------------------------------------------


def send_whole_copy(seller: SellerLink, files: SystemFiles, display: Display) -> None:
    """Send all before the start, and say why. Raises Problem or OSError."""
    is_announced = False

    def make_meter(size: int) -> ProgressMeter:
        from econode.exec.pack.system_offer import estimate_time

        nonlocal is_announced
        if not is_announced:
            display.print_status(
                f"{seller.name} needs all of {files.subject} before the start, as"
                f" {files.whole_copy_reason}. It lacks {format_bytes(size)}, which takes"
                f" {estimate_time(size, files.bid)}"
            )
        is_announced = True
        return ProgressMeter(display, f"sending {files.subject}:", size)

    send_lacking(seller, files.parts, display, make_meter)


def send_lacking(
    seller: SellerLink,
    parts: Sequence[ServedPart],
    display: Display,
    make_meter: Callable[[int], ProgressMeter],
    give_way: Callable[[], None] = lambda: None,
) -> None:
    """Return once the seller has stored every file. Raises Problem or OSError.

    `give_way` is called before each request, and may wait or raise.
    """

    def make_supply(batch: list[_Piece]) -> Supply:
        give_way()
        return _make_supply(batch)

    for _ in range(_ROUNDS_MAX):
        if not (pieces := deque(_list_lacking(seller, parts, display, give_way))):
            return
        meter = make_meter(sum(piece.size for piece in pieces))
        batches = list(iter(lambda: _take_batch(pieces, BATCH_BYTES), []))
        responses = seller.ask_all(transfer.compress_all(map(make_supply, batches)), Done)
        for batch, _ in zip(batches, responses, strict=True):
            meter.add(sum(piece.size for piece in batch))
    raise seller.make_problem("it has not kept the files that it was sent")


def _make_supply(batch: list[_Piece]) -> Supply:
    blocks, changed = _read_batch(batch)
    for piece in changed:
        raise Problem(
            "file-changed",
            "this file has changed since it was listed, or holds a secret",
            where=os.fsdecode(piece.part.locate(piece.index_in_listing)),
            remedy="run the command again; what has arrived is kept",
        )
    return Supply(blocks)


def _list_lacking(
    seller: SellerLink, parts: Sequence[ServedPart], display: Display, give_way: Callable[[], None]
) -> Iterator[_Piece]:
    display.restart_progress()
    while parts:
        give_way()
        requests = (Stock(SystemPart(x.target, x.recipe)) for x in parts)
        responses = list(seller.ask_all(map(messages.encode, requests), Stocked))
        for part, response in zip(parts, responses, strict=True):
            for index, is_lacking in enumerate(response.flags):
                if is_lacking:
                    yield from _list_pieces(part, index)
        if parts := [x for x, y in zip(parts, responses, strict=True) if y.is_comparing]:
            display.show_progress(f"{seller.name} looks for the files in its own system")


# --- files on demand ------------------------------------------------------------------------------


class SystemSupplier:
    """Answers one seller's requests for files, in threads of its own.

    One thread asks what the job's runs have missed, and the others send that. `_changed` guards the
    queues and `_unsent`.
    """

    def __init__(self, seller: SellerLink, parts: Sequence[ServedPart], display: Display) -> None:
        self.seller = replace(seller, on_unreachable=lambda _: self._check_stop())
        self.parts = parts
        self._needed_at_s = time.monotonic()
        self._parts = {part.id: part for part in parts}
        self._display = display
        self._stop = threading.Event()
        self._changed = threading.Condition()
        self._needed = deque[_Piece]()
        self._likely = deque[_Piece]()
        self._unsent: dict[SystemFileIndex, int] = {}
        """For each file that is queued or under way, the number of its unconfirmed blocks."""
        self._has_senders = False

    def start(self) -> None:
        start_thread(self._keep_asking)

    def stop(self) -> None:
        self._stop.set()

    def give_way(self) -> None:
        """Wait until no run has missed a file for a while. Raises Problem once stopped."""
        while self._needed or time.monotonic() < self._needed_at_s + _QUIET_SECONDS:
            self._stop.wait(_QUIET_SECONDS / 10)
            self._check_stop()
        self._check_stop()

    def _check_stop(self) -> None:
        if self._stop.is_set():
            raise self.seller.make_problem("the job has ended")

    def _keep_asking(self) -> None:
        number = 0
        while not self._stop.is_set():
            try:
                reads = self.seller.ask(AwaitReads(number), Reads)
                self._queue(reads)
                number = reads.number
            except (Problem, OSError) as error:
                self._report(error)
        with self._changed:
            self._changed.notify_all()

    def _report(self, error: Exception) -> None:
        if not self._stop.wait(_RETRY_SECONDS):
            with suppress(OSError):  # the terminal may be gone
                self._display.print_status_once(f"a file that a run has read was not sent: {error}")

    def _queue(self, reads: Reads) -> None:
        with self._changed:
            if reads.needed:
                self._needed_at_s = time.monotonic()
            if urgent := self._unsent.keys() & reads.needed:
                self._needed.extend(x for x in self._likely if x.file in urgent)
                self._likely = deque(x for x in self._likely if x.file not in urgent)
            for queue, files in ((self._needed, reads.needed), (self._likely, reads.likely)):
                for file in files:
                    part = self._parts.get(file.listing_id)
                    is_new = part is not None and file not in self._unsent
                    if part and is_new and (pieces := list(_list_pieces(part, file.index))):
                        self._unsent[file] = len(pieces)
                        queue.extend(pieces)
            self._changed.notify_all()
        if self._unsent and not self._has_senders:
            self._has_senders = True
            for _ in range(_SENDERS):
                start_thread(self._keep_sending)

    def _keep_sending(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._needed or self._likely or self._stop.is_set())
                if self._stop.is_set():
                    return
                batch = _take_batch(self._needed or self._likely, _DEMAND_BATCH_BYTES)
            try:
                self._send(batch)
            except (Problem, OSError) as error:  # the seller fails the runs that wait for these
                self._report(error)

    def _send(self, batch: list[_Piece]) -> None:
        blocks, changed = _read_batch(batch)
        request = messages.encode(Supply(blocks, tuple(x.file for x in changed)), _DEMAND_LEVEL)
        try:
            self._check_stop()
            next(self.seller.ask_all([request], Done))
        finally:
            with self._changed:
                for piece in batch:
                    self._unsent[piece.file] -= 1
                    if not self._unsent[piece.file]:
                        del self._unsent[piece.file]
