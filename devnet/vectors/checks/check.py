"""Checks a test vector with Econode's own decoding and validation, one function for each check.

Each raises InvalidBytes (with the layer that refused) or another EconodeError; a vector is accepted
if it returns without raising. Nothing is checked here that a node does not check itself.

A `Setting` holds what a check needs besides the bytes, such as the committee. The layers are
frame, cbor, cose, schema and semantics.
"""

from collections.abc import Callable

from crdt.facts import decode_fact
from crdt.heads import Prover
from crdt.items import decode_item
from crdt.log import Head
from devnet.vectors import cases
from devnet.vectors.checks import check_cases, check_proofs, check_views
from devnet.vectors.checks.check_proofs import get_place
from devnet.vectors.form import InvalidVectors, Layer, Setting
from econode.exec.formats import messages as commands
from identity import cbor, envelope, keys, schema
from identity.errors import EconodeError, InvalidBytes, InvalidKey, InvalidSchema, InvalidSignature
from node.network.links.framing import FrameSplitter, FrameViolation
from protocols.calls.messages import decode_call_message
from protocols.calls.tabs import verify_total
from protocols.ledger.operations.operation import RECEIPT_KIND, StorageReceipt
from protocols.ledger.requests import parse_request
from protocols.membership.machines.messages import decode_machine_message
from protocols.membership.machines.records import verify_change
from protocols.memory.entries import verify_entry
from protocols.memory.messages import decode_space_message
from protocols.memory.notes import decode_body
from protocols.memory.roster import decode_roster
from protocols.messages import (
    NEW_VIEW_KIND,
    VIEW_CHANGE_KIND,
    VOTE_TYPES,
    NewView,
    ViewChange,
)
from protocols.network.addresses import verify_record
from protocols.router import decode_frame
from protocols.tasks.files.messages import decode_file_message

Check = Callable[[Setting, bytes], object]
_CONTENTS = {
    **VOTE_TYPES,
    VIEW_CHANGE_KIND: ViewChange,
    NEW_VIEW_KIND: NewView,
    RECEIPT_KIND: StorageReceipt,
}


class VectorRefused(Exception):
    """Econode's code rejected a vector's bytes; `layer` is the stage that rejected them."""

    def __init__(self, layer: Layer, reason: str) -> None:
        super().__init__(f"{layer}: {reason}")
        self.layer = layer


def run_check(name: str, setting: Setting, data: bytes) -> None:
    """Run the check called `name` on a vector's bytes.

    Raises VectorRefused if Econode rejects the bytes, and InvalidVectors if there is no such check.
    """
    check = CHECKS.get(name)
    if check is None:
        raise InvalidVectors(f"no check is called {name}; there are {', '.join(sorted(CHECKS))}")
    try:
        check(setting, data)
    except InvalidVectors:
        raise
    except FrameViolation as error:
        raise VectorRefused("frame", str(error)) from None
    except InvalidBytes as error:
        raise VectorRefused(error.layer, error.reason) from None  # type: ignore[arg-type]
    except (InvalidKey, EconodeError) as error:
        raise VectorRefused("semantics", str(error)) from None


def check_statement(setting: Setting, data: bytes) -> None:
    """Check a member's signed statement, in the same order of steps as `protocols/router.py` and
    `protocols/pbft`.
    """
    committee = get_place(setting)
    kind = _CONTENTS.get(setting.kind)
    if kind is None:
        raise InvalidVectors(f"no statement is called {setting.kind[:64]}")
    statement = envelope.parse(data, size_max=setting.size_max)
    if (statement.kind, statement.committee) != (setting.kind, committee.id):
        raise InvalidSchema("of another type or committee")
    if statement.epoch != committee.epoch:
        raise InvalidSchema("of another epoch")
    schema.decode(statement.payload, kind, size_max=setting.size_max)
    if not committee.is_member(statement.signer):
        raise InvalidSchema("the signer is no member")
    statement.check(committee.network)


def check_operation(setting: Setting, data: bytes) -> None:
    committee = get_place(setting)
    _, statement = parse_request(data, committee)
    statement.check(committee.network)


def check_call_total(setting: Setting, data: bytes) -> None:
    """Check a buyer's signed total of its payments in a tab (a payment channel). The setting's only
    member is the buyer.
    """
    place = get_place(setting)
    signer, _ = verify_total(data, place.network, place.id)
    if not place.is_member(signer):
        raise InvalidSignature("the signer is not the buyer")


def check_space_entry(setting: Setting, data: bytes) -> None:
    verify_entry(data, bytes.fromhex(setting.network))


def _check_address_record(setting: Setting, data: bytes) -> None:
    verify_record(data, bytes.fromhex(setting.network))


def check_peer_head(setting: Setting, data: bytes) -> Head:
    committee = get_place(setting)
    return Prover(committee.network, {}).check_proof(committee.members[0], data)


def check_cbor(setting: Setting, data: bytes) -> object:
    return cbor.decode(data, size_max=setting.size_max)


def check_cbor_hop(setting: Setting, data: bytes) -> object:
    return cbor.decode_hop(data, size_max=setting.size_max)


def check_peer_id(setting: Setting, data: bytes) -> None:
    """Check that `data` is the text of a PeerId whose key is valid for an account."""
    try:
        text = data.decode("ascii")
    except UnicodeDecodeError:
        raise InvalidKey("not ASCII") from None
    keys.check_public_key(keys.parse_peer_id(text))


def check_hop(setting: Setting, data: bytes) -> object:
    return decode_frame(data)


def _check_file_message(setting: Setting, data: bytes) -> object:
    return decode_file_message(data)


def check_frames(setting: Setting, data: bytes) -> None:
    """Check a stream of frames; an incomplete frame at its end is an error."""
    splitter = FrameSplitter()
    for frame in splitter.feed(data):
        decode_frame(frame)
    if splitter.is_partial:
        raise FrameViolation("the stream ends in the middle of a frame")


def check_fact(setting: Setting, data: bytes) -> object:
    return decode_fact(data)


def check_item(setting: Setting, data: bytes) -> object:
    return decode_item(data)


CHECKS: dict[str, Check] = {
    "statement": check_statement,
    "operation": check_operation,
    "call_total": check_call_total,
    "space_entry": check_space_entry,
    "address_record": _check_address_record,
    "space_roster": lambda _, data: decode_roster(data),
    "space_body": lambda _, data: decode_body(data),
    "peer_head": check_peer_head,
    "cbor": check_cbor,
    "cbor_hop": check_cbor_hop,
    "peer_id": check_peer_id,
    "hop": check_hop,
    "file_message": _check_file_message,
    "call_message": lambda _, data: decode_call_message(data),
    "machine_record": lambda setting, data: verify_change(data, bytes.fromhex(setting.network)),
    "machine_message": lambda _, data: decode_machine_message(data),
    "space_message": lambda _, data: decode_space_message(data),
    "command_order": lambda _, data: commands.decode(data, commands.Order),
    "command_outcome": lambda _, data: commands.decode(data, commands.Outcome),
    "command_request": lambda _, data: commands.decode(data, commands.Request),
    "command_response": lambda _, data: commands.decode(data, commands.Response),
    "frames": check_frames,
    "fact": check_fact,
    "item": check_item,
    "certificate": check_proofs.check_certificate,
    "entry": check_proofs.check_entry,
    "fork": check_proofs.check_fork_proof,
    "evidence": check_proofs.check_evidence,
    "light": check_proofs.check_light,
    "state_proof": check_proofs.check_state_proof,
    "formed_proof": check_proofs.check_formed_proof,
    "archive": check_proofs.check_archive,
    "sealed_blob": check_cases.check_sealed_blob,
    "auction_result": check_proofs.check_auction_result,
    "view_change": check_views.check_view_change,
    "new_view": check_views.check_new_view,
    "bid_seal": check_cases.make_seal_check(cases.BidSeal),
    "auction_seal": check_cases.make_seal_check(cases.AuctionSeal),
    "work_seal": check_cases.make_seal_check(cases.WorkSeal),
    "score_seal": check_cases.make_seal_check(cases.ScoreSeal),
    "report_seal": check_cases.make_seal_check(cases.ReportSeal),
    "task_name": check_cases.make_seal_check(cases.TaskNameCase),
    "auction_name": check_cases.make_seal_check(cases.AuctionName),
    "network_id": check_cases.check_network_id,
    "committee_name": check_cases.check_committee_name,
    "batch": check_cases.check_batch,
    "merkle": check_cases.check_merkle,
    "state_chunk": check_cases.check_state_chunk,
    "auction": check_cases.check_auction,
    "reputation": check_cases.check_reputation,
    "step": check_cases.check_step,
}
