"""Writes an episode for each task that this node bought: a private note on how the task ended. An
episode holds neither the task's input nor its result."""

import json
import secrets
from contextlib import suppress
from pathlib import Path

import trio

from crdt.facts import TaskEnded
from crdt.tasks import TaskRow
from identity.keys import compute_peer_id
from node.ledger.file import open_readonly
from node.machine.clock import read_clock_ms
from node.memory import finder, fold, writer
from node.memory.schemas import PRIVATE
from node.memory.service import MemoryService
from node.memory.tables import LocalSpace, NoteTables
from node.place import Place
from node.problem import Problem
from node.tasks.descriptions import find_grade
from node.tasks.waits import Waits
from protocols.memory.notes import Note
from protocols.step import BatchToStore, Certified, Transferred

EPISODES_MAX = 10_000
"""The most episodes that are kept; older ones are erased. Episodes that are marked useful are kept
as well, and do not count.
"""
KEEP_MS = 30 * 86_400_000
PAUSE_SECONDS = 3.0
_TRIM_SECONDS = 300.0
_BATCH = 250
_PREFIX = "episode/"


class Episodes:
    """Writes the episodes of this node's tasks in one committee. When the node starts, it reads
    from the ledger the tasks that have ended since the last episode.
    """

    def __init__(self, place: Place) -> None:
        self._place = place
        self._memory = place.services[MemoryService]
        self._waits = Waits(place.chain, place.node.logs.directory)
        self._progress_setting = f"episodes_until_{place.id.hex()}"
        self._ended_task_ids: list[bytes] | None = None
        """The ids of the tasks that have ended since the last poll. None means that some may have
        been missed, so the ledger must be searched by time.
        """

    def on_executed(self, executed: BatchToStore) -> None:
        if self._ended_task_ids is not None:
            self._ended_task_ids += (fact.task for fact in executed.find(TaskEnded))
            if len(self._ended_task_ids) > EPISODES_MAX:
                self._ended_task_ids = None

    def on_transferred(self, transferred: Transferred) -> None:
        self._ended_task_ids = None

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: an episode needs no certificate."""

    async def run(self) -> None:
        trim_at = 0.0
        while True:
            await trio.sleep(PAUSE_SECONDS)
            with suppress(Problem):  # the memory service raises an alarm for it
                private = self._memory.find(PRIVATE)
                if trio.current_time() >= trim_at:
                    trim_at = trio.current_time() + _TRIM_SECONDS
                    await self._memory.store.run(_erase_old_episodes, private, read_clock_ms())
                may_have_new = self._ended_task_ids is None or len(self._ended_task_ids) > 0
                if may_have_new and not await self._memory.store.run(NoteTables.is_full):
                    ended = self._ended_task_ids
                    self._ended_task_ids = []
                    try:
                        await self._write_episodes(private, ended)
                    except Exception:  # whatever failed, read the rest from the ledger later
                        self._ended_task_ids = None
                        raise

    async def _write_episodes(self, private: LocalSpace, ended: list[bytes] | None) -> None:
        place = self._place
        run = self._memory.store.run
        await place.flush()
        last_episode_ms = await run(NoteTables.get_setting, self._progress_setting)
        since_ms = max(last_episode_ms or 0, read_clock_ms() - KEEP_MS)
        own_ledger = (place.node.home.ledger_path, place.id, place.node.key.public)
        rows = await trio.to_thread.run_sync(_read_ended, *own_ledger, ended, since_ms)
        if rows:
            await self._waits.load_former_names(place, rows)
        for start in range(0, len(rows), _BATCH):
            notes = [
                _make_episode(row, self._waits.get_name(row.capability))
                for row in rows[start : start + _BATCH]
            ]
            await run(_store_episodes, private, notes, self._progress_setting)


def _read_ended(
    path: Path, committee: bytes, me: bytes, ended: list[bytes] | None, since_ms: int
) -> list[TaskRow]:
    """Read this account's ended tasks from the ledger, oldest first: those with the ids in `ended`,
    or, if `ended` is None, those that ended after `since_ms`.
    """
    select = "SELECT * FROM tasks WHERE committee = ? AND requester = ? AND"
    with open_readonly(path) as ledger:
        if ended is None:
            newest = f"{select} ended_ms > ? ORDER BY ended_ms DESC LIMIT ?"
            rows = ledger.execute(newest, (committee, me, since_ms, EPISODES_MAX)).fetchall()[::-1]
        else:
            by_id = f"{select} task = ? AND ended_ms IS NOT NULL"
            rows = [row for task in ended for row in ledger.execute(by_id, (committee, me, task))]
    return [TaskRow(*row[1:]) for row in rows]


def _make_episode(row: TaskRow, capability: str) -> Note:
    assert row.ended_ms is not None
    executor = row.winner and compute_peer_id(row.winner)
    took_ms = row.ended_ms - row.opened_ms
    parts = [f"Task {row.task.hex()[:12]} of {capability} {row.state} after {took_ms} ms"]
    if executor:
        parts.append(f"run by {executor} for {row.price} credits")
    if grade := find_grade(row):
        parts.append(f"graded {grade}")
    value = {"task": row.task.hex(), "capability": capability, "state": row.state}
    figures = {"executor": executor, "price": row.price, "took_ms": took_ms, "grade": grade}
    return Note(
        salt=secrets.token_bytes(16),
        written_ms=row.ended_ms,
        text=", ".join(parts) + ".",
        value=json.dumps(value | figures),
        key=_PREFIX + row.task.hex(),
        tags=("episode", row.state),
    )


def _store_episodes(
    tables: NoteTables, private: LocalSpace, notes: list[Note], setting: str
) -> None:
    new = [note for note in notes if not finder.list_all_versions(tables, private, note.key or "")]
    with tables.change():
        writer.add(tables, private, list(map(writer.ValidatedNote, new)), read_clock_ms())
        tables.put_setting(setting, max(note.written_ms for note in notes))


def _erase_old_episodes(tables: NoteTables, private: LocalSpace, now_ms: int) -> None:
    newest_first = tables.all(
        "SELECT row, written_ms FROM notes n WHERE space = ? AND key GLOB ?"
        f" AND NOT EXISTS (SELECT 1 FROM {fold.USEFUL}) ORDER BY written_ms DESC",
        private.number,
        _PREFIX + "[0-9a-f]" * 64,
    )
    old = [
        row
        for i, (row, written_ms) in enumerate(newest_first)
        if i >= EPISODES_MAX or written_ms < now_ms - KEEP_MS
    ]
    if old:
        with tables.change():
            fold.erase(tables, private, old, is_urgent=False)
