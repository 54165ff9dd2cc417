"""Searches stored notes by meaning. It computes each note's embedding vector in the background, in
a worker process, and finds the notes whose vectors are nearest to a question's.
"""

from collections.abc import Iterator
from pathlib import Path
from secrets import token_hex
from typing import Any

import msgspec
import trio

import node as package
from econode.agents import worker
from econode.agents.worker_failures import decode_reply
from identity.errors import EconodeError
from node.agents.work.worker_process import WorkerEnded, WorkerProcess
from node.home.folder import SCRATCH_NAME
from node.machine.installation import check_extra
from node.memory.finder import Filter
from node.memory.index import CANDIDATES_MAX
from node.memory.meaning import model, vectors
from node.memory.meaning.schemas import MeaningState
from node.memory.service import MemoryService
from node.memory.tables import LocalSpace
from node.place import NodeContext
from node.problem import Problem
from node.service_set import Sample

CALL_S_MAX = 60.0
_RETRY_S = 1.0
_RETRY_S_MAX = 300.0
_RECOUNT_S = 5.0
_MESSAGE_BYTES = 64 * 1024 * 1024
_TARGET = "node.memory.meaning.job:serve"
_LIMITS = {
    "memory_bytes": 8 * 1024**3,
    "cpu_s": int(CALL_S_MAX),
    "files_max": 256,
    "file_bytes_max": 0,
    "processes_max": 64,
    "output_bytes_max": _MESSAGE_BYTES,
    "input_bytes_max": _MESSAGE_BYTES,
}


class _WorkerFailed(EconodeError):
    """The embedding worker ended, timed out or raised."""


class _Embedder:
    """A worker process that has one embedding model loaded. After one call has failed, all further
    calls fail too.
    """

    def __init__(self, process: WorkerProcess, card: model.EmbeddingCard) -> None:
        self._process = process
        self.card = card
        self._lock = trio.Lock()
        self.failure: str | None = None
        self.vector_count = 0
        """The number of vectors in the worker's memory."""

    async def call(self, method: str, *arguments: Any) -> Any:
        """Call a method in the worker. Raises _WorkerFailed. The call is shielded from
        cancellation, so that its reply cannot reach the next caller."""
        async with self._lock:
            if self.failure is None:
                # Set in advance: it remains only if the call times out.
                self.failure = f"the worker took longer than {CALL_S_MAX:.0f} s"
                with trio.move_on_after(CALL_S_MAX, shield=True):
                    data = msgspec.msgpack.encode((method, arguments))
                    try:
                        status, reply = await self._process.call(_TARGET, data, _MESSAGE_BYTES)
                    except WorkerEnded as error:
                        status, reply = b"", f"the worker ended: {error}".encode()
                    if status == worker.STATUS_OUTPUT:
                        self.failure = None
                        return msgspec.msgpack.decode(reply)
                    self.failure = str(decode_reply(status, reply, None))
            raise _WorkerFailed(self.failure)

    async def raise_if_failed(self) -> None:
        """Raise _WorkerFailed if a call has failed."""
        async with self._lock:
            if self.failure is not None:
                raise _WorkerFailed(self.failure)

    async def add_vectors(self, rows: list[tuple[int, int, bytes]]) -> None:
        await self.call("hold", rows)
        self.vector_count += len(rows)

    async def close(self) -> None:
        with trio.CancelScope(shield=True):
            async with self._lock:
                self.failure = self.failure or "the worker was stopped"
                await self._process.close()


class Meaning:
    """Runs the owner's embedding model, if one is installed."""

    def __init__(self, node: NodeContext) -> None:
        self._home = node.home.path
        self._store = node.services[MemoryService].store
        self._card: model.EmbeddingCard | None = None
        self._embedder: _Embedder | None = None
        """The worker, once it holds all stored vectors; otherwise None."""
        self._scope = trio.CancelScope()
        self._failure: str | None = None
        self._retry_s = _RETRY_S
        self._embedded_count = self._waiting_count = 0

    async def load(self) -> None:
        """Switch to the model that is installed now, or to none."""
        self._card = self._failure = self._embedder = None
        try:
            self._card = await trio.to_thread.run_sync(model.read_card, self._home)
        except (OSError, msgspec.DecodeError) as error:
            self._failure = f"the model's folder is damaged: {error}"
        self._scope.cancel()

    async def run(self) -> None:
        while True:
            with trio.CancelScope() as self._scope:
                if self._card is None:
                    self._embedded_count = self._waiting_count = 0
                    await trio.sleep_forever()
                    continue
                try:
                    await self._run_worker(self._card)
                except Problem as problem:
                    self._failure = f"{problem.detail} ({problem.remedy})"
                except (_WorkerFailed, OSError) as error:
                    self._failure = str(error)
                await trio.sleep(self._retry_s)
                self._retry_s = min(2 * self._retry_s, _RETRY_S_MAX)

    def list_warnings(self) -> Iterator[str]:
        if self._failure is not None:
            yield (
                f"notes are searched by words alone: {self._failure}; if this lasts, install the"
                " model again with `econode memory model`"
            )

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_memory_vectors", (), self._embedded_count
        yield "econode_memory_vectors_waiting", (), self._waiting_count

    async def describe(self) -> MeaningState:
        if (card := self._card) is None:
            return MeaningState(None, 0, 0, self._failure)
        embedded, waiting = await self._store.run(vectors.count_embedded_and_waiting)
        if self._embedder is None:
            embedded, waiting = 0, embedded + waiting
        return MeaningState(card.name, embedded, waiting, self._failure)

    async def find(
        self, space: LocalSpace, question: str, note_filter: Filter
    ) -> list[tuple[int, float]]:
        """Find the notes of a space (a shared memory) that are closest in meaning to the question.

        Returns each note's row number in the store, with its cosine similarity. The list is empty
        if no model is ready.
        """
        if (embedder := self._embedder) is None or not question.strip():
            return []
        authors = await self._store.run(vectors.list_authors, space)
        allowed_ids = await self._store.run(vectors.list_matching_ids, space, note_filter)
        query = embedder.card.question_prefix + question
        try:
            nearest = await embedder.call("find", query, authors, allowed_ids, CANDIDATES_MAX)
        except _WorkerFailed as error:
            if embedder is self._embedder:
                self._failure = str(error)
            return []
        return await self._store.run(vectors.find_rows, nearest)

    async def _run_worker(self, card: model.EmbeddingCard) -> None:
        check_extra("tokenizers", "meaning")
        await self._store.run(vectors.adopt_model, card.digest)
        process = await WorkerProcess.start(
            self._home / SCRATCH_NAME / token_hex(8),
            _LIMITS,
            sys_path=(str(Path(package.__file__).parent.parent),),
        )
        embedder = _Embedder(process, card)
        try:
            await embedder.call("load", str(self._home.absolute() / model.FOLDER), card.pools_first)
            last_id = 0
            while page := await self._store.run(vectors.read_page, last_id):
                await embedder.add_vectors(page)
                last_id, _, _ = page[-1]
            self._embedder = embedder
            self._failure = None
            await self._sync_vectors(embedder)
        finally:
            self._embedder = None
            await embedder.close()

    async def _sync_vectors(self, embedder: _Embedder) -> None:
        """Embed new notes, and drop the vectors of those that are gone."""
        counted_change = None
        recount_at = 0.0
        while True:
            changed = self._store.news
            if changed is not counted_change and trio.current_time() >= recount_at:
                counted_change = changed
                recount_at = trio.current_time() + _RECOUNT_S
                self._embedded_count, self._waiting_count = await self._store.run(
                    vectors.count_embedded_and_waiting
                )
                if embedder.vector_count != self._embedded_count:
                    live_ids = await self._store.run(vectors.list_ids)
                    await embedder.call("retain", live_ids)
                    embedder.vector_count = len(live_ids)
            if batch := await self._store.run(vectors.list_waiting):
                texts = [embedder.card.note_prefix + text if text else text for _, _, text in batch]
                embeddings = await embedder.call("embed", texts)
                rows = [
                    (id_, author, vector)
                    for (id_, author, _), vector in zip(batch, embeddings, strict=True)
                ]
                await embedder.add_vectors(rows)
                await self._store.run(vectors.save, rows)
                self._retry_s = _RETRY_S
            else:
                with trio.move_on_after(_RECOUNT_S):
                    await changed.wait()
                await embedder.raise_if_failed()
