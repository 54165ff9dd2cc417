"""Writes the events that a committee records to the node's diagnostic log, with the same ids and
event names on every node.

The lines of a task are `operation_submitted` at its buyer, then at every node `operation_ordered`
and the facts by their kinds: `task_opened`, `auction_opened`, `bid_committed`, `awarded`,
`work_committed`, `verifiers_drawn`, `work_revealed`, `accepted`, `settled`, `task_ended`; and
`capability_ended` where the work was done.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import Any, Protocol

import msgspec

from crdt.accounts import list_naming
from crdt.facts import Fact
from node.logger.file import write_together
from node.logger.filter import find_bound
from node.logger.lines import about
from node.place import Place
from node.schemas.facts import name_account
from protocols.ledger.operations.operation import (
    CommitBids,
    CommitWork,
    Inventory,
    OpenTasks,
    RevealBids,
    RevealWork,
)
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.tasks import GiveKeys, Heartbeat, RevealScores
from protocols.ledger.operations.votes import AskVoters, OpenAnswers, SealAnswers
from protocols.ledger.task_model import compute_task_id
from protocols.pbft.committee import Committee
from protocols.pbft.pool import VerifiedOperation
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.facts")

SUBJECTS = ("task", "auction", "variable", "pool", "offence", "poll")
"""The fields of facts that identify a long-running subject, such as a task."""
TOLD = (
    *("round", "capability", "requester", "bidder", "winner", "party", "executor", "verifiers"),
    *("agent", "account", "opener", "holder", "offender", "member", "operation", "reason"),
    *("budget", "bid", "price", "amount", "grade", "outcome", "score", "paid_ppm", "progress_ppm"),
    *("input", "output", "epoch", "due_ms", "deadline_ms"),
)
"""The other fields that are logged: ids, protocol names and numbers.

Texts of other accounts and secret values are never logged.
"""
QUIET = frozenset({"minted", "charged", "paid", "paid_all", "bonded", "offered", "snapshot"})
"""The kinds of facts that belong to no task, auction or other long-running subject.

They are logged at debug level, because the line `operation_ordered` already covers them.
"""


class HasTask(Protocol):
    """Any part of a signed request that refers to a task by its id."""

    @property
    def task(self) -> bytes: ...


class FactLines:
    """Writes a line to the diagnostic log for each request that one committee executes and each
    event that it records."""

    def __init__(self, place: Place) -> None:
        self._place = place

    def on_executed(self, executed: BatchToStore) -> None:
        if not logger.isEnabledFor(logging.INFO):
            return
        location = {"committee": self._place.name, "position": executed.position}
        drop = find_bound().drop
        level_min = logging.DEBUG if logger.isEnabledFor(logging.DEBUG) else logging.INFO
        with write_together():
            for digest in executed.operation_digests:
                if not drop("operation_ordered"):
                    _log(logging.INFO, about("operation_ordered", operation=digest, **location))
            for level, line in list_lines(executed, self._place.name, level_min, drop):
                _log(level, line)

    def on_certified(self, certified: Certified) -> None:
        """Nothing to log: certificates are many, and say no more than the position."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to log: the driver logs a skip to a snapshot."""


def _log(level: int, line: dict[str, Any]) -> None:
    """`logger.log` without its slow search of the stack for the caller."""
    logger.handle(logger.makeRecord(logger.name, level, "", 0, "", (), None, extra=line))


def list_lines(
    executed: BatchToStore,
    committee: str,
    least: int,
    drop: Callable[[str], bool] = lambda _: False,
) -> Iterator[tuple[int, dict[str, Any]]]:
    """The level and fields of the log line for each fact of a batch, from level `least` up."""
    location = {"committee": committee, "position": executed.position}
    agreed_ms = executed.entry.header.time_ms
    for fact in executed.facts:
        kind = str(fact.__struct_config__.tag)
        level = logging.DEBUG if kind in QUIET else logging.INFO
        if level >= least and not drop(kind):
            yield level, about(kind, **describe(fact), **location, agreed_ms=agreed_ms)


def describe(fact: Fact) -> dict[str, Any]:
    """The fields of a fact to log, its subject first."""
    fields: dict[str, Any] = {}
    for name, names_accounts in _list_logged_fields(type(fact)):
        value = getattr(fact, name)
        if value not in (None, (), msgspec.UNSET):
            fields[name] = _name(value) if names_accounts else value
    return fields


@cache
def _list_logged_fields(kind: type[Fact]) -> tuple[tuple[str, bool], ...]:
    """The logged fields of this kind of fact, and whether each names accounts."""
    account_fields = list_naming(kind, mentioned=True)
    logged = (name for name in (*SUBJECTS, *TOLD) if name in kind.__struct_fields__)
    return tuple((name, name in account_fields) for name in logged)


def tell_submitted(request: VerifiedOperation, committee: Committee, name: str) -> None:
    """Log an operation that this node sends now, with the ids of its subjects."""
    if not logger.isEnabledFor(logging.INFO) or find_bound().drop("operation_submitted"):
        return
    operation = request.operation
    fields = {"committee": name, "operation": request.digest, "nonce": operation.nonce}
    kind = str(operation.body.__struct_config__.tag)
    fields |= _list_subjects(request, committee) | {"kind": kind}
    logger.info("", extra=about("operation_submitted", **fields))


def _list_subjects(request: VerifiedOperation, committee: Committee) -> dict[str, Any]:
    operation = request.operation
    body = request.operation.body
    items: Sequence[HasTask] = ()
    match body:
        case OpenTasks():
            id_inputs = (committee.network, committee.id, request.signer, operation.nonce)
            return {"tasks": [compute_task_id(*id_inputs, i) for i in range(len(body.tasks))]}
        case CommitBids() | RevealBids():
            items = body.bids
        case CommitWork() | RevealWork():
            items = body.works
        case Inventory():
            items = body.held
        case Heartbeat():
            items = body.beats
        case RevealScores():
            items = body.scores
        case GiveKeys():
            items = body.keys
        case SealAnswers() | OpenAnswers():
            items = body.votes
        case OpenSamples():
            items = body.samples
        case OpenRechecks():
            items = body.rechecks
        case AskVoters():
            items = body.asked
    if items:
        return {"tasks": list(dict.fromkeys(item.task for item in items))}
    return {name: getattr(body, name) for name in SUBJECTS if name in body.__struct_fields__}


def _name(value: Any) -> Any:
    if isinstance(value, tuple):
        return [name_account(key) for key in value]
    return name_account(value)
