"""Generates docs/spec/protocol.cddl, the normative schema (RFC 8610), from the structs themselves.

Every struct that is reachable from a message, a statement, the state or a file has a rule with the
struct's name. CDDL expresses two things differently from the types: text is bounded in characters,
by a regular expression (RFC 8610 section 3.8.3), and structs that tolerate unknown fields have `*
tstr => any`.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args

import msgspec
from msgspec import inspect as types

from crdt.direct_reputation import WorkSummary
from crdt.facts import AnyFact
from crdt.items import AnyItem
from crdt.reputation import ReputationRow
from devnet.vectors.fixtures.kinds import FORMER_RULES, describe, list_kinds
from devnet.vectors.fixtures.sample import U63_MAX
from protocols.agents.ranking.reports import Reports
from protocols.auction.result_file import ResultFile
from protocols.calls.listing import SellerListing
from protocols.calls.messages import CallMessage
from protocols.genesis import Genesis
from protocols.ledger.briefs.content import Brief, HistoryPage, MemberAnswer
from protocols.ledger.evidence import EvidenceFile
from protocols.ledger.members.committees import FormedGenesis
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.proofs.archive import AnyRecord
from protocols.ledger.proofs.light import Bundle
from protocols.ledger.proofs.light_state import StateBundle
from protocols.ledger.statefile import LoneTask, StateRecord
from protocols.ledger.statefile_tables import Profile
from protocols.ledger.successor.proof import SuccessorOffer
from protocols.membership.invitation import Invitation
from protocols.membership.machines.messages import MachineMessage
from protocols.memory.messages import SpaceMessage
from protocols.memory.notes import Body
from protocols.memory.roster import Roster
from protocols.network.presence import KIND as PRESENCE_KIND
from protocols.network.presence import Presence
from protocols.network.rendezvous import JoinReply
from protocols.router import AnyHop
from protocols.tasks.files.messages import FileMessage
from protocols.tasks.task_logs import RunReport

TARGET = Path(__file__).resolve().parents[2] / "docs" / "spec" / "protocol.cddl"
LINE_MAX = 96
HEAD = """\
; The messages of Econode, in CDDL (RFC 8610). Generated from the program by
; `python docs/protocol_cddl.py --write`; do not edit. docs/spec/protocol.md explains them.
;
; Everything that is signed, hashed or stored must also be deterministic CBOR (RFC 8949, 4.2.1).

statement = [
  type: tstr,               ; the kind of its payload
  committee: bstr .size 16,
  epoch: uint63,
  cose: bstr .cbor cose-sign1,
]
cose-sign1 = [              ; COSE_Sign1 of RFC 9052, without its tag
  protected: bstr .cbor protected-header,
  unprotected: {},
  payload: bstr,            ; .cbor the rule of its type, below
  signature: bstr .size 64,
]
protected-header = { 1: -8, 4: bstr .size 32 }
external-aad = [
  "econode",
  major: 1,
  network: bstr .size 32,
  committee: bstr .size 16,
  epoch: uint63,
  type: tstr,
]
sig-structure = [
  "Signature1",
  protected: bstr .cbor protected-header,
  external-aad: bstr .cbor external-aad,
  payload: bstr,
]
certificate = [
  type: tstr,
  committee: bstr .size 16,
  epoch: uint63,
  payload: bstr,
  signatures: [0*256 signature],   ; ascending by signer, none twice
]
signature = [signer: bstr .size 32, signature: bstr .size 64]
fork-proof = [author: bstr .size 16 / bstr .size 32, proofs: [bstr, bstr]]
light-proof = ["econode/light", version: 1, digest: bstr .size 32, payload: bstr .cbor Bundle]
state-proof = [
  "econode/light-state",
  version: 1,
  digest: bstr .size 32,
  payload: bstr .cbor StateBundle,
]
successor-file = [
  "econode/successor",
  version: 1,
  digest: bstr .size 32,
  payload: bstr .cbor SuccessorOffer,
]
formed-proof = [
  "econode/light-formed",
  version: 1,
  members: bstr .cbor (light-proof / state-proof),   ; of the founding committee
  facts: bstr .cbor light-proof,                     ; of the formed committee
]
ballot-payload = bstr .size 33   ; these bytes themselves, not CBOR: the poll's id, then the choice
auction-result = [
  "econode/auction-result",
  version: 1,
  digest: bstr .size 32,    ; SHA-256 of the payload
  payload: bstr .cbor ResultFile,
]
uint63 = 0..9223372036854775807
"""
CHOICES: tuple[tuple[str, Any, str], ...] = (
    ("hop-message", AnyHop, "what a frame holds"),
    ("file-message", FileMessage, "what a frame of the stream for files holds"),
    ("call-message", CallMessage, "what a frame of the stream for calls holds"),
    ("space-message", SpaceMessage, "what a frame of the stream for spaces holds"),
    ("machine-message", MachineMessage, "what a frame of the stream for machines holds"),
    ("space-body", Body, "what an entry of a space lists by its digest"),
    ("operation-body", AnyBody, "what a client may ask for"),
    ("fact", AnyFact, "an item of a committee's log"),
    ("item", AnyItem, "an item of a peer's log; unknown kinds are kept and skipped"),
    ("archive-record", AnyRecord, "a record of an exported file of logs"),
)
FILES = (
    Genesis,
    FormedGenesis,
    Invitation,
    JoinReply,
    EvidenceFile,
    Bundle,
    StateBundle,
    ResultFile,
    SuccessorOffer,
)
STATE = (StateRecord, Profile, LoneTask)
"""The struct of a committee's state, and the parts of it that are encoded as separate
byte strings.
"""
_NESTED = (RunReport, Brief, HistoryPage, MemberAnswer, Roster, SellerListing, WorkSummary, Reports)
"""Structs that messages carry as byte strings."""
_RULE_NAMES: dict[type, str] = {StateRecord: "State"}
"""Rules that are not named like their struct, because another struct has the same name."""
_UNTYPED_FIELDS: dict[tuple[type, str], type] = {(StateRecord, "reputation"): ReputationRow}
"""The real types of the fields that the program annotates as `Any` for speed."""


def generate() -> str:
    """Return the whole text of protocol.cddl. The output is deterministic."""
    parts = [HEAD]
    payloads = _list_payloads()
    lines = [
        f"{name.replace('_', '-')}-payload = {kind.__name__}" for name, kind in payloads.items()
    ]
    parts.append("\n".join(["; the payloads of statements, by type", *lines, ""]))
    for name, union, comment in CHOICES:
        choices = [kind.__name__ for kind in get_args(union)]
        parts.append("\n".join([f"; {comment}", *_join_choices(name, choices), ""]))
    former = [f"{name} = {kind.__name__}" for kind, name in FORMER_RULES.items()]
    parts.append("\n".join(["; former names of rules", *former, ""]))
    parts += [_render_struct(info) for info in list_rules().values()]
    return "\n".join(parts)


def list_rules() -> dict[str, types.StructType]:
    """Every struct that has a rule, by the rule's name in ascending order."""
    found: dict[str, types.StructType] = {}
    choices = (kind for _, union, _ in CHOICES for kind in get_args(union))
    for kind in (*_list_payloads().values(), *FILES, *STATE, *_NESTED, *choices):
        _collect(types.type_info(kind), found)
    return dict(sorted(found.items()))


def _list_payloads() -> dict[str, type[msgspec.Struct]]:
    return {kind.tag: kind.struct for kind in list_kinds()} | {PRESENCE_KIND: Presence}


def _name_rule(info: types.StructType) -> str:
    return _RULE_NAMES.get(info.cls, info.cls.__name__)


def _get_type(info: types.StructType, field: types.Field) -> types.Type:
    held = _UNTYPED_FIELDS.get((info.cls, field.name))
    return field.type if held is None else types.type_info(held)


def _join_choices(name: str, names: list[str]) -> Iterator[str]:
    for number, choice in enumerate(names):
        yield f"{name} {'=' if number == 0 else '/='} {choice}"


def _collect(info: types.Type, found: dict[str, types.StructType]) -> None:
    match info:
        case types.StructType():
            name = _name_rule(info)
            if name in found:
                assert found[name].cls is info.cls, f"two structs are called {name}"
                return
            found[name] = info
            for field in info.fields:
                _collect(_get_type(info, field), found)
        case types.VarTupleType():
            _collect(info.item_type, found)
        case types.UnionType(types=parts) | types.TupleType(item_types=parts):
            for part in parts:
                _collect(part, found)


def _render_struct(info: types.StructType) -> str:
    text = describe(info.cls)
    comments = [f"; {line}" for line in _wrap(text)] if text != info.cls.__name__ else []
    fields = [_render_field(info, field) for field in info.fields]
    if info.tag is not None:
        fields.insert(0, f"{info.tag_field}: {_quote(info.tag)}")
    if not info.array_like and not info.forbid_unknown_fields:
        fields.append("* tstr => any")
    opening, closing = "[]" if info.array_like else "{}"
    body = [f"  {field}," for field in fields]
    return "\n".join([*comments, f"{_name_rule(info)} = {opening}", *body, closing, ""])


def _wrap(text: str) -> Iterator[str]:
    line = ""
    for word in text.split():
        if line and len(line) + 1 + len(word) > LINE_MAX:
            yield line
            line = word
        else:
            line = f"{line} {word}".strip()
    yield line


def _render_field(info: types.StructType, field: types.Field) -> str:
    optional = "" if field.required else "? "
    return f"{optional}{field.encode_name}: {render(_get_type(info, field))}"


def render(kind: types.Type) -> str:
    """The type expression of one field."""
    match kind:
        case types.IntType():
            return _render_int(kind)
        case types.BytesType():
            return "bstr" + _render_size(kind)
        case types.StrType():
            return _render_text(kind)
        case types.BoolType():
            return "bool"
        case types.NoneType():
            return "null"
        case types.LiteralType():
            return " / ".join(_quote(value) for value in sorted(kind.values, key=str))
        case types.VarTupleType():
            return f"[{_render_count(kind)} {_group(render(kind.item_type))}]"
        case types.TupleType():
            return f"[{', '.join(_group(render(item)) for item in kind.item_types)}]"
        case types.StructType():
            return _name_rule(kind)
        case types.UnionType():
            parts = sorted(kind.types, key=lambda part: isinstance(part, types.NoneType))
            return " / ".join(map(render, parts))
    raise TypeError(f"no CDDL for {kind}")


def _quote(value: str | int | None) -> str:
    return f'"{value}"' if isinstance(value, str) else str(value).lower()  # true, not True


def _group(text: str) -> str:
    return f"({text})" if "/" in text else text


def _render_int(kind: types.IntType) -> str:
    if (kind.ge, kind.le) == (0, None):
        return "unsigned"  # of any size
    low = kind.ge or 0
    high = U63_MAX if kind.le is None else kind.le
    return "uint63" if (low, high) == (0, U63_MAX) else f"{low}..{high}"


def _render_size(kind: types.BytesType) -> str:
    low = kind.min_length or 0
    high = kind.max_length
    if high is None:
        return ""
    return f" .size {high}" if low == high else f" .size ({low}..{high})"


_REPEATS_MAX = 1_000
"""The highest repeat count that CDDL validators accept in a regular expression."""
_ANY_CHARACTER = r"(.|\\n|\\r)"
_CLASS = re.compile(r"\^(\[[^\]]*\])\*\$")


def _render_text(kind: types.StrType) -> str:
    low = kind.min_length or 0
    high = kind.max_length
    if high is None and kind.pattern is None:
        return "tstr"
    count = "*" if high is None else f"{{{low},{high}}}"
    if kind.pattern is None and high is not None and high > _REPEATS_MAX:
        return f"tstr .size ({low}..{4 * high})"  # in bytes, of which a character has up to four
    if kind.pattern is None:
        return f'tstr .regexp "{_ANY_CHARACTER}{count}"'
    if found := _CLASS.fullmatch(kind.pattern):
        return f'tstr .regexp "{found[1]}{count}"'
    # A regular expression of CDDL always covers the whole text.
    body = kind.pattern.removeprefix("^").removesuffix(r"\Z").removesuffix("$")
    body = body.replace("\\", "\\\\")
    if high is None:
        return f'tstr .regexp "{body}"'
    return f'(tstr .size ({low}..{high})) .and (tstr .regexp "{body}")'


def _render_count(kind: types.VarTupleType) -> str:
    low = kind.min_length or 0
    high = kind.max_length
    if high is None:
        return "*" if not low else f"{low}*"
    return f"{low}*{high}"
