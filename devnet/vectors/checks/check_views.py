"""Checks test vectors of PBFT view changes, which replace a committee's primary.

The checks use the real code of `protocols/pbft`. Each raises if it rejects the vector's bytes.
"""

from functools import partial

from devnet.vectors.cases import CASE_BYTES_MAX, NewViewCase
from devnet.vectors.checks.check_cases import WrongResult, read_genesis
from devnet.vectors.checks.check_proofs import get_place
from devnet.vectors.form import Setting
from identity import envelope, schema
from identity.errors import InvalidSchema
from identity.keys import PrivateKey
from protocols.ledger.chain import Chain
from protocols.ledger.operations.receipts import check_receipt
from protocols.messages import (
    VIEW_CHANGE_BYTES_MAX,
    VIEW_CHANGE_KIND,
    CarryNewView,
    CarryViewChange,
    ViewChange,
)
from protocols.pbft.core import Core
from protocols.pbft.new_view import check_view_change as check_proofs
from protocols.router import Seat

_OBSERVER = PrivateKey(bytes(32))
"""The key of a node that is not a member, so it receives messages but sends none."""


def check_view_change(setting: Setting, data: bytes) -> None:
    """Check a member's VIEW-CHANGE message: its signature, and all the proofs in it."""
    committee = get_place(setting)
    statement = envelope.parse(data, size_max=setting.size_max)
    if (statement.kind, statement.committee) != (VIEW_CHANGE_KIND, committee.id):
        raise InvalidSchema("of another type or committee")
    if statement.epoch != committee.epoch or not committee.is_member(statement.signer):
        raise InvalidSchema("of another epoch, or of no member")
    message = schema.decode(statement.payload, ViewChange, size_max=VIEW_CHANGE_BYTES_MAX)
    statement.check(committee.network)
    check_proofs(committee, message, setting.window, lambda inner: inner.check(committee.network))


def check_new_view(_: Setting, data: bytes) -> None:
    """Give the case's VIEW-CHANGEs and then its NEW-VIEW to an observer that has executed nothing,
    and check that the new view begins.
    """
    case = schema.decode(data, NewViewCase, size_max=CASE_BYTES_MAX)
    genesis, committee = read_genesis(case.genesis)
    core = Core(
        committee,
        _OBSERVER,
        Chain(genesis, committee, partial(check_receipt, committee)),
        lambda statement: statement.check(committee.network),
        checkpoint_batches=genesis.parameters.checkpoint_batches,
    )
    seat = Seat(core)
    id_ = committee.id
    for statement in case.view_changes:
        change = CarryViewChange(committee=id_, statement=statement)
        seat.handle(committee.members[0], change, genesis.created_ms)
    new_view = CarryNewView(committee=id_, statement=case.new_view)
    seat.handle(committee.members[0], new_view, genesis.created_ms)
    if not (core.view and core.views.is_active):
        raise WrongResult("the view does not begin")
