"""The versions of the ordered semantics that this program executes, and what came with each.

Ordered code asks `Books.semantics` which version is in force, never what the program supports:
members with different programs must execute one batch alike. A program executes every version from
1 on, so that it replays a log from its genesis.
"""

from dataclasses import dataclass

import msgspec

from identity.errors import InvalidSchema
from protocols.economy.operations.borders import ReopenBorder
from protocols.economy.operations.cells import NameWriter, Prepay, WriteCell
from protocols.economy.operations.members import TakePlace, VoteMember
from protocols.economy.operations.operation import (
    CommitBids,
    CommitWork,
    Offer,
    OpenTasks,
    Operation,
    RevealWork,
)
from protocols.economy.operations.payments import PayAll, Transfers
from protocols.economy.operations.samples import OpenRechecks, OpenSamples
from protocols.economy.operations.tasks import AcceptWork, GiveKeys
from protocols.economy.operations.votes import AskVoters, OpenAnswers, SealAnswers

FIRST = 1
"""What a log begins with whose genesis names no version."""


@dataclass(frozen=True, slots=True)
class Version:
    """`changes` says in a sentence what is executed otherwise than before."""

    number: int
    changes: str


@dataclass(frozen=True, slots=True)
class Added:
    """A kind of operation, or a field of one (its default says what it meant before), that nobody
    may use before version `since`."""

    body: type[msgspec.Struct]
    field: str | None
    since: int


VERSIONS = (
    Version(FIRST, "the rules that a log begins with unless its genesis names others"),
    Version(
        2,
        "fees go back to members and answers cost none, prices stay within budgets, markets halt "
        "where the genesis says so, a task that failed waits before it is tried again, and members "
        "open borders again that were closed by time",
    ),
    Version(
        3,
        "members vote out one that is gone for good, or replace a key that was lost, inputs of "
        "tasks may be sealed, agents may vote on results, and accounts write cells and pay many at "
        "once",
    ),
    Version(4, "transfers of one account that wait together share a signature"),
    Version(
        5,
        "leases last until the deadline, tasks wait for agents with room, five bidders are drawn "
        "for each task, a lone bidder gets its bid, "
        "checks have a fee of their own, bad input is paid for, and a first wrong result "
        "costs a fine instead of the bond. One task may hold many inputs, "
        "of which verifiers may check a sample. Results may be compared within a tolerance. "
        "Writers of cells can no longer end actors. "
        "A dutch auction goes to the earliest price that was accepted, in whatever order. "
        "Tasks may name and return large files, ask for memory, cores, GPUs and labels, "
        "and avoid accounts",
    ),
)
ADDED: tuple[Added, ...] = (
    Added(ReopenBorder, None, 2),
    Added(VoteMember, None, 3),
    Added(TakePlace, None, 3),
    Added(GiveKeys, None, 3),
    Added(WriteCell, None, 3),
    Added(NameWriter, None, 3),
    Added(Prepay, None, 3),
    Added(PayAll, None, 3),
    Added(SealAnswers, None, 3),
    Added(AskVoters, None, 3),
    Added(OpenAnswers, None, 3),
    Added(Transfers, None, 4),
    Added(Offer, "again", 5),
    Added(OpenSamples, None, 5),
    Added(OpenRechecks, None, 5),
    Added(AcceptWork, "refused", 5),
    Added(Offer, "quotes", 5),
    Added(Offer, "resources", 5),
    Added(Offer, "buyers", 5),
)
SEALED_SINCE = 3
"""The version since which the terms of a task may say `sealed`."""
VOTES_SINCE = 3
"""The version since which results may be voted on."""
WORK_SINCE = 5
"""The version since which leases, prices, fees and fines fit real work; see `Task.semantics`."""
SUPPORTED = VERSIONS[-1].number
"""The newest version that this program executes."""


class UnsupportedSemantics(InvalidSchema):
    """What follows in a log is executed by rules that this program does not know."""

    layer = "semantics"

    def __init__(self, needed: int, position: int) -> None:
        super().__init__(
            f"from position {position + 1} on the log follows version {needed} of the semantics, "
            f"and this program executes versions up to {SUPPORTED}: install a release of Econode "
            f"that supports version {needed}; nothing is lost"
        )
        self.needed = needed


def check_operation(operation: Operation, semantics: int) -> None:
    """Raises InvalidSchema for an operation that `semantics` does not know: a program of that
    version alone could not read it, so no member may order it."""
    body = operation.body
    tasks = body.tasks if isinstance(body, OpenTasks) else ()
    if semantics < SEALED_SINCE and any(task.terms.sealed for task in tasks):
        raise InvalidSchema(f"sealed inputs: since version {SEALED_SINCE} of the semantics only")
    offered = body.capabilities if isinstance(body, Offer) else ()
    if semantics < VOTES_SINCE and (
        any(task.terms.votes or task.terms.verification == "votes" for task in tasks)
        or any(item.answers or item.verification == "votes" for item in offered)
    ):
        raise InvalidSchema(f"votes on results: since version {VOTES_SINCE} of the semantics only")
    if semantics < WORK_SINCE and (name := _find_work_field(body)):
        raise InvalidSchema(f"{name}: since version {WORK_SINCE} of the semantics only")
    for added in ADDED:
        if added.since <= semantics or not isinstance(body, added.body):
            continue
        if added.field is None:
            raise InvalidSchema(f"{_name(body)}: since version {added.since} of the semantics only")
        if getattr(body, added.field) != _get_default(added.body, added.field):
            raise InvalidSchema(
                f"{_name(body)}.{added.field}: since version {added.since} of the semantics only"
            )


def _find_work_field(body: msgspec.Struct) -> str | None:
    """A field of version 5 that one of the operation's items uses."""
    match body:
        case OpenTasks(tasks) if any(task.terms.check_fee is not msgspec.UNSET for task in tasks):
            return "check_fee"
        case CommitBids(bids) if any(bid.slots for bid in bids):
            return "slots"
        case RevealWork(works) if any(work.rejection for work in works):
            return "rejection"
        case OpenTasks(tasks) if any(task.terms.items for task in tasks):
            return "items"
        case OpenTasks(tasks) if any(task.terms.checks for task in tasks):
            return "checks"
        case OpenTasks(tasks) if any(task.terms.has_tolerance for task in tasks):
            return "tolerance"
        case Offer(capabilities) if any(each.way == "tolerance" for each in capabilities):
            return "tolerance"
        case OpenTasks(tasks) if any(task.terms.files for task in tasks):
            return "files"
        case OpenTasks(tasks) if any(task.terms.needs or task.terms.avoid for task in tasks):
            return "needs and avoid"
        case Offer(capabilities) if any(each.packs for each in capabilities):
            return "packs"
        case Offer(capabilities) if any(each.files for each in capabilities):
            return "files"
        case CommitWork(seals) if any(seal.run_us is not msgspec.UNSET for seal in seals):
            return "run_us"
        case RevealWork(works) if any(work.pack for work in works):
            return "pack"
    return None


def _name(body: msgspec.Struct) -> str:
    return str(body.__struct_config__.tag)


def _get_default(kind: type[msgspec.Struct], name: str) -> object:
    return next(field.default for field in msgspec.structs.fields(kind) if field.name == name)
