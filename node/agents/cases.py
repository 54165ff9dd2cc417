"""Finds a capability's recently checked tasks, which a seller reruns as a trial.

Before a node offers a capability (a type of task), it reruns such tasks to see whether its machine
gives the accepted results (`trials.py`). A light node holds no ledger, so it asks the committee's
members for them.
"""

import msgspec
import trio

from crdt.facts import Awarded, TaskOpened, WorkCommitted
from crdt.tasks import TaskRow
from identity import schema
from node.ledger.history import read_checked_tasks, read_task_facts
from node.place import Place
from node.problem import Problem
from protocols.ledger.briefs.messages import PAYLOAD_BYTES_MAX

CANDIDATES_MAX = 16
"""The number of a committee's newest checked tasks that are considered for a trial."""


class CheckedTask(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A checked task. Its seller was allowed `lease_ms`, and took `run_ms` to run it."""

    row: TaskRow
    lease_ms: int
    run_ms: int


async def list_cases(place: Place, account: bytes, capability: bytes) -> list[CheckedTask]:
    """The capability's checked tasks, newest first.

    A task for which `account` has a strike (a recorded wrong result) is listed first. A light node
    asks the members, and retries until they answer.
    """
    while place.light is not None:
        try:
            items = await place.light.ask("checked", capability)
        except Problem:
            continue
        struck = {strike.task for strike in place.chain.state.list_strikes(account)}
        cases = (schema.decode(item, CheckedTask, size_max=PAYLOAD_BYTES_MAX) for item in items)
        return sorted(
            cases, key=lambda case: (case.row.task not in struck, -(case.row.ended_ms or 0))
        )
    ledger = place.node.ledger
    await ledger.flush()
    query = (place.node.home.ledger_path, place.id, capability, CANDIDATES_MAX)
    rows = await trio.to_thread.run_sync(read_checked_tasks, *query)
    for strike in place.chain.state.list_strikes(account):
        row = await ledger.get_task(place.id, strike.task)
        if strike.capability == capability and row is not None and row.output is not None:
            rows = [row, *(other for other in rows if other.task != row.task)]
    return [case for row in rows if (case := await _make_case(place, row))]


async def _make_case(place: Place, row: TaskRow) -> CheckedTask | None:
    query = (place.node.ledger, place.id, row.task)
    openings = await read_task_facts(*query, TaskOpened)
    if not openings:
        return None
    _, opened = openings[0]
    if opened.terms.sealed is True or opened.terms.needs:
        return None  # encrypted, or with hardware needs that this machine may not meet
    awards = await read_task_facts(*query, Awarded)
    commits = await read_task_facts(*query, WorkCommitted)
    ended_ms = next((ms for ms, commit in commits if commit.party == row.winner), None)
    if not awards or ended_ms is None:
        return None
    awarded_ms, _ = awards[0]
    return CheckedTask(row, opened.terms.lease_ms, ended_ms - awarded_ms)
