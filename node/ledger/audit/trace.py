"""Follows one task through the ledger files of several nodes, whether the nodes run or not."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from crdt.facts import decode_fact
from node.ledger.file import find_committee, not_held, open_readonly
from node.logger.search import LogLine
from node.problem import Problem, ambiguous
from node.schemas.facts import describe_fact

FACTS_MAX = 10_000
"""The most facts read for one task. A task has a bounded number of rounds, and so fewer facts."""


class TracedFact(msgspec.Struct, frozen=True, kw_only=True):
    """A fact about the task at `item` of the entry at `position`, `elapsed_ms` of agreed time after
    the task's first. `held_by` names the ledgers that hold it."""

    position: int
    item: int
    time_ms: int
    elapsed_ms: int
    fact: dict[str, Any]
    held_by: tuple[str, ...]


class Trace(msgspec.Struct, frozen=True, kw_only=True):
    """A task's facts in order.

    `ledgers` names all ledgers read. Those in `behind` lack some facts. Those in `differing` have
    other facts, which never happens between honest members of a committee.
    """

    task: str
    ledgers: tuple[str, ...]
    facts: tuple[TracedFact, ...]
    behind: tuple[str, ...]
    differing: tuple[str, ...]
    log: tuple[LogLine, ...] = ()
    """The lines of the nodes' log files that mention the task, if they were requested."""


@dataclass(frozen=True, slots=True)
class _Row:
    """A record as one ledger holds it."""

    position: int
    item: int
    time_ms: int
    data: bytes


def trace(
    ledgers: Sequence[tuple[str, Path]], network: bytes, committee: str, prefix: str
) -> Trace:
    """Trace the task whose id begins with `prefix` through named ledger files of one network.

    The ledger with the most facts about the task is the reference. Raises Problem.
    """
    rows_by_ledger: dict[str, list[_Row]] = {}
    task_id = b""
    for name, path in ledgers:
        task, rows = _read(path, find_committee(path, network, committee), prefix)
        if rows and task_id and task != task_id:
            raise Problem(
                "ambiguous",
                f"the ids of several tasks begin with {prefix}: give more digits of the id",
                status=409,
            )
        task_id = task or task_id
        rows_by_ledger[name] = rows
    if not task_id:
        _, path = ledgers[0]
        with open_readonly(path) as connection:
            committee_id = find_committee(path, network, committee)
            hint = "`econode task list` shows all tasks"
            raise not_held(connection, committee_id, "task", prefix, hint)
    reference = max(rows_by_ledger.values(), key=len)
    start_ms = reference[0].time_ms
    facts = tuple(
        TracedFact(
            position=row.position,
            item=row.item,
            time_ms=row.time_ms,
            elapsed_ms=row.time_ms - start_ms,
            fact=describe_fact(decode_fact(row.data)),
            held_by=tuple(name for name, rows in rows_by_ledger.items() if row in rows),
        )
        for row in reference
    )
    return Trace(
        task=task_id.hex(),
        ledgers=tuple(rows_by_ledger),
        facts=facts,
        behind=tuple(name for name, rows in rows_by_ledger.items() if len(rows) < len(reference)),
        differing=tuple(
            name for name, rows in rows_by_ledger.items() if set(rows) - set(reference)
        ),
    )


ID_DIGITS = 64


def _pad_id(prefix: str, digit: str) -> bytes:
    """The id that continues `prefix` with `digit`: "0" gives the lowest, "f" the highest."""
    return bytes.fromhex(prefix.ljust(ID_DIGITS, digit))


def _read(path: Path, committee: bytes, prefix: str) -> tuple[bytes, list[_Row]]:
    """The id and records of the one task whose id begins with `prefix`; empty if unknown."""
    with open_readonly(path) as connection:
        rows = connection.execute(
            "SELECT r.task, r.position, r.item, e.time_ms, r.data FROM records r "
            "INDEXED BY records_by_task JOIN entries e "
            "ON e.committee = r.committee AND e.position = r.position "
            "WHERE r.committee = ? AND r.task BETWEEN ? AND ? "
            "ORDER BY r.position, r.item LIMIT ?",
            (committee, _pad_id(prefix, "0"), _pad_id(prefix, "f"), FACTS_MAX),
        ).fetchall()
    tasks = {row[0] for row in rows}
    if len(tasks) > 1:
        raise ambiguous("tasks", prefix, status=409)
    return (tasks.pop() if tasks else b""), [_Row(*row[1:]) for row in rows]
