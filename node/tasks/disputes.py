"""Reads from the committee's log why a task failed as "not reproducible".

A task with a tolerance has numeric results that may differ slightly between nodes. Checkers run it
again, and compare their results with the seller's. If the seller's result wins no majority, the
task fails as not reproducible. A task may have many inputs (items), of which only some are
disputed. In the code, `executor` is the seller and `verifier` is a checker.
"""

from contextlib import suppress

import trio
from msgspec.structs import replace

from crdt.facts import NotReproduced, Outvoted, SpotChecked, TaskOpened
from crdt.facts.samples import decode_item_set
from crdt.facts.tasks import TOLERANCE_ONE
from crdt.tasks import TaskRow, find_failure_code
from econode.formats import failure_codes
from identity.keys import compute_peer_id
from node.agents.comparisons import compare_results, fetch_proven_output
from node.ledger.history import read_task_facts
from node.logger.lines import escape
from node.network.replication.blob_store import StoreFull
from node.place import Place
from node.schemas.tasks import Task
from protocols.ledger.checking import WAYS

FETCH_SECONDS_MAX = 5.0
"""The longest wait for a checker's result, which is fetched to show how it differs."""


class DisputedResult:
    """The result of a task that failed as not reproducible. `row` shows the task as if that result
    had been accepted, and `items` are the numbers of the inputs that have no majority."""

    def __init__(self, failed: TaskRow, fact: NotReproduced) -> None:
        self.fact = fact
        self._failed = failed
        self.items = frozenset(decode_item_set(fact.items)).intersection(range(failed.items))
        with_output = replace(failed, output=fact.output, output_bytes=fact.output_bytes)
        self.row = replace(with_output, state="settled", reason="", holders=b"".join(fact.holders))

    def view(self, number: int) -> TaskRow:
        """The task's database row as it applies to one input: settled if the checkers confirmed
        that input's result, else failed.
        """
        return self.row if self.is_confirmed(number) else self._failed

    def is_confirmed(self, number: int) -> bool:
        return self.fact.others_confirmed and number not in self.items

    async def find_difference(self, place: Place, claimed: bytes | None) -> str:
        """Describe how a checker's result differs from the seller's result `claimed`, for the one
        disputed input that the log names as an example. Empty if the checker's result cannot be
        fetched.
        """
        fact = self.fact
        tolerance = await _read_tolerance(place, self.row)
        if claimed is None:
            return ""
        with suppress(StoreFull):
            checker_result = await fetch_proven_output(
                place, fact.verifier, fact.found, fact.found_bytes, FETCH_SECONDS_MAX
            )
            if checker_result is not None:
                difference = await trio.to_thread.run_sync(
                    compare_results, place, b"", claimed, checker_result, tolerance or 0
                )
                return escape(difference or "")
        return ""


async def read_disputed_result(place: Place, row: TaskRow) -> DisputedResult | None:
    """The disputed result of a task; None unless the task failed as not reproducible."""
    if row.state != "failed" or find_failure_code(row) != failure_codes.NOT_REPRODUCIBLE:
        return None
    facts = await read_task_facts(place.node.ledger, place.id, row.task, NotReproduced)
    if not facts:
        return None
    _, fact = facts[0]
    return DisputedResult(row, fact)


async def add_votes(place: Place, row: TaskRow, task: Task) -> Task:
    """Return a task's API description `task` with the nodes whose results lost a vote, and with its
    tolerance if it has one.
    """
    if not row.spot_checks.endswith("tolerance"):
        if not WAYS[row.verification].reruns:
            return task
        fines = await read_task_facts(place.node.ledger, place.id, row.task, Outvoted)
        fined = dict.fromkeys(fact.party for _, fact in reversed(fines))
        return replace(task, outvoted=tuple(map(compute_peer_id, fined)))
    rounds = await read_task_facts(place.node.ledger, place.id, row.task, SpotChecked)
    keys = dict.fromkeys(key for _, fact in reversed(rounds) for key in fact.outvoted or ())
    tolerance = await _read_tolerance(place, row)
    share = None if tolerance is None else tolerance / TOLERANCE_ONE
    return replace(task, tolerance=share, outvoted=tuple(map(compute_peer_id, keys)))


async def _read_tolerance(place: Place, row: TaskRow) -> int | None:
    """The task's tolerance; None if this node's ledger begins after the task was opened."""
    opened = await read_task_facts(place.node.ledger, place.id, row.task, TaskOpened)
    if not opened:
        return None
    _, fact = opened[0]
    return fact.terms.tolerance or 0
