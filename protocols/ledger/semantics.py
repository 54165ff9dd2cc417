"""The versions of the rules (the semantics) that this program executes, and what each added.

Code that executes batches asks `Books.rules` what is in force, never what the program supports:
members with different programs must execute one batch alike. A program executes every version from
1 on, so that it can replay a log from its genesis.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec
from msgspec import UNSET

from identity.errors import InvalidSchema
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.amendments import ConsentAmendment, SetAllowance
from protocols.ledger.operations.borders import ReopenBorder
from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell
from protocols.ledger.operations.members import ReportClock, TakePlace, VetoSuccession, VoteMember
from protocols.ledger.operations.operation import (
    CommitBids,
    CommitWork,
    Offer,
    OpenTasks,
    Operation,
    RevealWork,
)
from protocols.ledger.operations.payments import PayAll, Transfers
from protocols.ledger.operations.polls import (
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats
from protocols.ledger.operations.tabs import ClaimTab, CloseTab, FundTab
from protocols.ledger.operations.tasks import AcceptWork, GiveKeys
from protocols.ledger.operations.votes import AskVoters, OpenAnswers, SealAnswers

FIRST = 1
"""The first version of a log whose genesis names none."""


@dataclass(frozen=True, slots=True)
class RulesVersion:
    """A version of the rules; `changes` describes how it differs from the one before."""

    number: int
    changes: str


@dataclass(frozen=True, slots=True)
class Added:
    """An operation type, or one field of it, that is allowed only from version `since` on. Before
    that version, the field must have its default value."""

    body: type[msgspec.Struct]
    field: str | None
    since: int


VERSIONS = (
    RulesVersion(FIRST, "the rules that a log begins with unless its genesis names others"),
    RulesVersion(
        2,
        "fees go back to members and answers cost none, prices stay within budgets, markets halt "
        "where the genesis says so, a task that failed waits before it is tried again, and members "
        "open borders again that were closed by time",
    ),
    RulesVersion(
        3,
        "members vote out one that is gone for good, or replace a key that was lost, inputs of "
        "tasks may be sealed, agents may vote on results, and accounts write cells and pay many at "
        "once",
    ),
    RulesVersion(4, "transfers of one account that wait together share a signature"),
    RulesVersion(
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
    RulesVersion(
        6,
        "accounts decide questions by polls, members change parameters by vote, and allowances "
        "pay at intervals; calls and the keys of sealed tasks are paid from escrow; returned files "
        "must be delivered; work may be priced by time, and cost less than a credit an item",
    ),
    RulesVersion(
        7,
        "a seat may need a quorum's consent, candidates wait for seats, and a member may always "
        "leave; a replaced key has a week to veto; work that is priced by time pays for the time "
        "used; a poll can be withdrawn before its first ballot",
    ),
    RulesVersion(
        8,
        "deadlines stand still while nothing can be ordered; a ledger's time that is far ahead is "
        "set back; checkers are paid only for what they ran; a seller that crashes or is late "
        "during a run is not fined",
    ),
)
ADDED: tuple[Added, ...] = (
    Added(ReopenBorder, None, SINCE.reopened_borders),
    Added(VoteMember, None, SINCE.member_votes),
    Added(TakePlace, None, SINCE.member_votes),
    Added(GiveKeys, None, SINCE.sealed_inputs),
    Added(WriteCell, None, SINCE.cells),
    Added(NameWriter, None, SINCE.cells),
    Added(Prepay, None, SINCE.cells),
    Added(PayAll, None, SINCE.pay_all),
    Added(SealAnswers, None, SINCE.voted_results),
    Added(AskVoters, None, SINCE.voted_results),
    Added(OpenAnswers, None, SINCE.voted_results),
    Added(Transfers, None, SINCE.joint_transfers),
    Added(Offer, "again", SINCE.strikes),
    Added(OpenSamples, None, SINCE.spot_checks),
    Added(OpenRechecks, None, SINCE.spot_checks),
    Added(AcceptWork, "refused", SINCE.tolerances),
    Added(Offer, "quotes", SINCE.drawn_bidders),
    Added(Offer, "resources", SINCE.needs),
    Added(Offer, "buyers", SINCE.needs),
    Added(OpenPoll, None, SINCE.polls),
    Added(NameVoters, None, SINCE.polls),
    Added(CarryBallots, None, SINCE.polls),
    Added(NameDelegate, None, SINCE.polls),
    Added(WithdrawPoll, None, SINCE.withdrawn_polls),
    Added(ConsentAmendment, None, SINCE.rules_by_vote),
    Added(SetAllowance, None, SINCE.allowances),
    *(Added(body, None, SINCE.escrowed_tabs) for body in (FundTab, ClaimTab, CloseTab)),
    *(Added(body, None, SINCE.seats_by_consent) for body in (Volunteer, ConsentSeat, VoteSeats)),
    Added(VetoSuccession, None, SINCE.delayed_succession),
    Added(ReportClock, None, SINCE.corrected_time),
)
_ADDED_TO_ITEMS: tuple[tuple[type[msgspec.Struct], str, int, str, Callable[[Any], object]], ...] = (
    (OpenTasks, "tasks", SINCE.sealed_inputs, "sealed inputs", lambda item: item.terms.sealed),
    (OpenTasks, "tasks", SINCE.voted_results, "votes on results", lambda item: item.terms.votes),
    (
        OpenTasks,
        "tasks",
        SINCE.voted_results,
        "votes on results",
        lambda item: item.terms.verification == "votes",
    ),
    (
        Offer,
        "capabilities",
        SINCE.voted_results,
        "votes on results",
        lambda item: item.answers or item.verification == "votes",
    ),
    (
        OpenTasks,
        "tasks",
        SINCE.check_fees,
        "check_fee",
        lambda item: item.terms.check_fee is not UNSET,
    ),
    (CommitBids, "bids", SINCE.waiting_for_room, "slots", lambda item: item.slots),
    (RevealWork, "works", SINCE.paid_rejections, "rejection", lambda item: item.rejection),
    (OpenTasks, "tasks", SINCE.packs, "items", lambda item: item.terms.items),
    (OpenTasks, "tasks", SINCE.spot_checks, "checks", lambda item: item.terms.checks),
    (
        OpenTasks,
        "tasks",
        SINCE.tolerances,
        "tolerance",
        lambda item: item.terms.tolerance is not UNSET,
    ),
    (Offer, "capabilities", SINCE.tolerances, "tolerance", lambda item: item.way == "tolerance"),
    (OpenTasks, "tasks", SINCE.files, "files", lambda item: item.terms.files),
    (
        OpenTasks,
        "tasks",
        SINCE.needs,
        "needs and avoid",
        lambda item: item.terms.needs or item.terms.avoid,
    ),
    (Offer, "capabilities", SINCE.packs, "packs", lambda item: item.packs),
    (Offer, "capabilities", SINCE.files, "files", lambda item: item.files),
    (CommitWork, "works", SINCE.packs, "run_us", lambda item: item.run_us is not UNSET),
    (RevealWork, "works", SINCE.packs, "pack", lambda item: item.pack),
    (OpenTasks, "tasks", SINCE.prices_by_time, "run_us", lambda item: item.terms.run_us),
    (Offer, "capabilities", SINCE.prices_by_time, "second_price", lambda item: item.second_price),
    (OpenTasks, "tasks", SINCE.paid_by_time, "meter", lambda item: item.terms.meter),
)
"""Like ADDED, for features of an operation's items. Each entry holds the operation type, the field
with its items, the first version, the feature's name for the error message, and a function that
tells whether an item uses the feature."""
SUPPORTED = VERSIONS[-1].number
"""The newest version that this program executes."""


class UnsupportedSemantics(InvalidSchema):
    """The rest of a log needs a version of the rules that this program does not know."""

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
    for kind, items_field, since, name, uses_feature in _ADDED_TO_ITEMS:
        if (
            since > semantics
            and isinstance(body, kind)
            and any(map(uses_feature, getattr(body, items_field)))
        ):
            raise InvalidSchema(f"{name}: since version {since} of the semantics only")
    for added in ADDED:
        if added.since <= semantics or not isinstance(body, added.body):
            continue
        if added.field is None:
            raise InvalidSchema(f"{_name(body)}: since version {added.since} of the semantics only")
        if getattr(body, added.field) != _get_default(added.body, added.field):
            raise InvalidSchema(
                f"{_name(body)}.{added.field}: since version {added.since} of the semantics only"
            )


def _name(body: msgspec.Struct) -> str:
    return str(body.__struct_config__.tag)


def _get_default(kind: type[msgspec.Struct], name: str) -> object:
    return next(field.default for field in msgspec.structs.fields(kind) if field.name == name)
