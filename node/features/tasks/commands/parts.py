"""Cuts the files of a submission into requests, and packs them where they are many and short.

A request that had no answer must be repeated as it was, and the size of a pack depends on the
moment. So only a batch with a note packs, and each cut is noted before its request is sent.
"""

import time
from collections.abc import Iterable
from typing import TYPE_CHECKING

from node.features.tasks.commands.batch import Batch, Cut
from node.features.tasks.commands.files import measure
from node.features.tasks.commands.inputs import take_part

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.features.tasks.commands.verdicts import Terms
    from node.schemas.service import TaskRequest


class Cutter:
    """Says where each part of one batch ends."""

    def __init__(self, client: "NodeClient", batch: Batch, terms: "Terms", may_pack: bool) -> None:
        """Raises Problem for more files than can share a bonus pool."""
        from econode.packing import AHEAD
        from node.problem import Problem
        from node.schemas.service import TASKS_PER_REQUEST_MAX

        if terms.options.pool and len(batch.files) > TASKS_PER_REQUEST_MAX:
            raise Problem(
                "too-many-files",
                f"a bonus pool is for at most {TASKS_PER_REQUEST_MAX} tasks (the pool is the"
                " credits set aside for a batch's bonuses)",
                remedy="submit smaller batches, each with its own pool; nothing was submitted",
            )
        self._client, self._batch, self._is_pooled = client, batch, bool(terms.options.pool)
        self._is_noted = may_pack and len(batch.files) > AHEAD and not self._is_pooled
        self._may_pack, self._has_waited, self._run_us = self._is_noted, False, 0

    def cut(self, begin: int) -> Cut:
        """The part that begins with the file of this number."""
        from econode.packing import FIRST_TASKS

        batch, files = self._batch, self._batch.files
        if self._is_noted and begin in batch.cuts:
            return batch.cuts[begin]
        cut = Cut(len(files) if self._is_pooled else begin + len(take_part(files, begin)), False)
        if self._may_pack and batch.is_kept:
            if not batch.ids:
                cut = Cut(min(cut.end, begin + FIRST_TASKS), False)
            elif (end := self._fit(begin, self._ask_size(len(files) - begin))) > begin + 1:
                cut = Cut(end, True, self._run_us)
        if self._is_noted:
            batch.note_cut(begin, cut)
        return cut

    def give_up(self, begin: int) -> None:
        """The pack that begins here was refused: submit each further file alone."""
        self._may_pack = False
        files = self._batch.files
        self._batch.note_cut(begin, Cut(begin + len(take_part(files, begin)), False))

    def _ask_size(self, left: int) -> int:
        from econode.packing import LIKE_MAX, LOOK_S, MEASURE_S_MAX
        from node.features.tasks.routes import PACK_SIZE
        from node.problem import Problem

        tasks = list(dict.fromkeys(id_[:64] for id_ in self._batch.ids.values()))
        like = ",".join(dict.fromkeys([*tasks[: LIKE_MAX // 2], *tasks[-LIKE_MAX // 2 :]]))
        until_s = time.monotonic() + (0 if self._has_waited else MEASURE_S_MAX)
        if not self._has_waited:  # the owner accepts each unverified result by its own id
            first = self._client.task(tasks[0])
            self._may_pack = first.verification == "exact" or first.tolerance is not None
        self._has_waited = True
        while self._may_pack:
            try:
                anywhere = self._batch.is_anywhere or None
                size = self._client.call(PACK_SIZE, like=like, left=left, anywhere=anywhere)
            except Problem as problem:
                if problem.status != 404:
                    raise
                self._may_pack = False  # a node of a release without packs
                break
            if not size.measuring or time.monotonic() >= until_s:
                self._run_us = size.run_us
                return size.items
            time.sleep(LOOK_S)
        return 1

    def _fit(self, begin: int, items: int) -> int:
        """The end of a pack of at most so many files."""
        from econode.file_list import FILES_MAX
        from econode.pack_format import PACK_BYTES_MAX

        if self._batch.call is not None:
            return begin + min(items, FILES_MAX, len(take_part(self._batch.files, begin)))
        end, size = begin, 0
        for file in self._batch.files[begin : begin + items]:
            size += measure(file)
            if size > PACK_BYTES_MAX:
                break
            end += 1
        return end


def store_part(
    client: "NodeClient", terms: "Terms", inputs: Iterable[bytes], is_pack: bool, run_us: int = 0
) -> "list[TaskRequest]":
    """Upload the inputs of one request, and return its tasks."""
    from msgspec import UNSET

    from econode.pack_format import encode_items
    from node.schemas.service import TaskRequest

    if not is_pack:
        digests = client.put_blobs(inputs, terms.sealed)
        return [TaskRequest(capability=terms.capability, input=digest) for digest in digests]
    items = list(inputs)
    (digest,) = client.put_blobs([encode_items(items)], False)
    return [
        TaskRequest(
            capability=terms.capability, input=digest, items=len(items), run_us=run_us or UNSET
        )
    ]
