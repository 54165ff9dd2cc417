"""Vectors of signed statements: every type of signed message, and every way to sign it wrongly."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from crdt.heads import HEAD_BYTES_MAX
from devnet.vectors.fixtures import curve
from devnet.vectors.fixtures.faults import list_faults
from devnet.vectors.fixtures.kinds import StatementKind, list_kinds
from devnet.vectors.fixtures.places import (
    MEMBERS,
    NETWORK,
    OTHER_COMMITTEE,
    OTHER_NETWORK,
    STRANGER,
    Seal,
    digest,
    make_key,
)
from devnet.vectors.fixtures.spelling import misspell
from devnet.vectors.form import CELL_TESTS_MAX, Layer, VectorFile
from devnet.vectors.generators.draft import VectorDraft, make_file
from identity import cbor
from protocols.ledger.operations.operation import Transfer
from protocols.messages import (
    Prepare,
    PrePrepare,
)

OPERATION_TESTS_MAX = 2
"""The most vectors with one flag (type of fault) for each operation except `transfer`. It is low
because all operations are signed in the same way.
"""


def make_files() -> Iterator[VectorFile]:
    for kind in list_kinds():
        setting = kind.make_setting()
        drafts = _list_drafts(kind)
        cell_max = CELL_TESTS_MAX if kind.body in (None, Transfer) else OPERATION_TESTS_MAX
        yield make_file(kind.name, kind.check, kind.about, setting, drafts, cell_max)


def _list_drafts(kind: StatementKind) -> Iterator[VectorDraft]:
    yield from _list_valid(kind)
    yield from _list_places(kind)
    yield from _list_keys(kind)
    yield from _list_forms(kind)
    yield from _list_spellings(kind)
    yield from _list_schema(kind)


def _draft(
    flags: str | tuple[str, ...], comment: str, seal: Seal, layer: Any, value: Any
) -> VectorDraft:
    return VectorDraft(flags, comment, seal.encode(), layer, value, seal.payload, seal)


def _list_valid(kind: StatementKind) -> Iterator[VectorDraft]:
    for seed in range(3):
        value = kind.sample("usual", seed)
        yield _draft(
            "Valid", "as an honest signer makes it", kind.seal(cbor.encode(value)), None, value
        )
    for size in ("least", "most"):
        value = kind.sample(size)  # type: ignore[arg-type]
        comment = f"the {size} that the fields may hold"
        yield _draft("EdgeOfBounds", comment, kind.seal(cbor.encode(value)), None, value)


def _list_places(kind: StatementKind) -> Iterator[VectorDraft]:
    """Statements signed for another context (domain, network, committee, epoch or type). The
    envelope names either that context or the right one."""
    value = kind.sample("usual", 3)
    seal = kind.seal(cbor.encode(value))
    is_own = kind.check == "peer_head"
    other_type = "commit" if kind.tag == "prepare" else "prepare"
    elsewhere: tuple[tuple[str | tuple[str, ...], str, dict[str, Any]], ...] = (
        ("WrongDomain", "signed for the domain econodf", {"domain": "econodf"}),
        ("WrongDomain", "signed for an empty domain", {"domain": ""}),
        ("WrongDomain", "signed for major version 2", {"major": 2}),
        (("WrongNetwork", "Replay"), "good on another network", {"network": OTHER_NETWORK}),
        ("WrongNetwork", "signed for a network id of 31 bytes", {"network": NETWORK[:31]}),
        ("WrongNetwork", "signed for an empty network id", {"network": b""}),
    )
    for flags, comment, change in elsewhere:
        yield _draft(flags, comment, replace(seal, **change), "cose", value)
    other = OTHER_COMMITTEE
    wrong: tuple[tuple[str, str, str, Any], ...] = (
        ("WrongCommittee", "committee", "another committee", other),
        ("WrongEpoch", "epoch", "the epoch after", kind.epoch + 1),
        ("WrongEpoch", "epoch", "a far epoch", cbor.INT_MAX),
        ("WrongType", "kind", "another type", other_type),
    )
    for flag, name, words, there in wrong:
        signed = replace(seal, **{name: there})
        said = replace(signed, said={name: getattr(seal, name)})
        yield _draft(flag, f"signed for {words}, claims this one", said, "cose", value)
        layer = "cose" if is_own or kind.check == "call_total" else "schema"
        yield _draft((flag, "Replay"), f"good for {words}", signed, layer, value)
    if kind.struct not in (
        Prepare,
        PrePrepare,
    ):  # these two have the same fields, and only their type tells them apart
        content = {"view": 0, "seq": 41, "digest": digest("batch")}
        made = kind.seal(cbor.encode(content))
        yield _draft(
            "WrongType", "the content of a prepare under this type", made, "schema", content
        )


def _list_keys(kind: StatementKind) -> Iterator[VectorDraft]:
    value = kind.sample("usual", 4)
    payload = cbor.encode(value)
    seal = kind.seal(payload)
    other = MEMBERS[2] if kind.members else make_key("second client")
    theirs = replace(seal, key=other)
    yield VectorDraft(
        "SwappedSigner",
        "another's signature under this key",
        replace(seal, signature=theirs.sign()).encode(),
        "cose",
    )
    yield VectorDraft(
        "SwappedSigner",
        "this signature under another's key",
        replace(theirs, signature=seal.sign()).encode(),
        "cose",
    )
    is_voter = kind.check == "statement" and bool(kind.members)
    stranger_layer: Layer = "schema" if is_voter else "cose"
    if kind.members:
        stranger = replace(seal, key=STRANGER)
        yield _draft("NotAMember", "a stranger's good signature", stranger, stranger_layer, value)
    more = curve.add_order(seal.sign())
    if more is not None:
        yield VectorDraft(
            "MalleableSignature", "S + L", replace(seal, signature=more).encode(), "cose"
        )
    message = cbor.encode(seal.get_structure())
    bare = curve.sign_without_nonce(seal.key.seed, seal.key.public, message)
    made = replace(seal, signature=bare)
    yield VectorDraft("SmallOrderR", "R is the neutral element", made.encode(), "cose", seal=made)
    mixed = curve.sign_mixed(seal.key.seed, seal.key.public, message, curve.SMALL_ORDER[-1])
    made = replace(seal, signature=mixed)
    yield VectorDraft("MixedOrderR", "R and a point of order 8", made.encode(), "cose", seal=made)
    for words, signature in (
        ("a signature of zeros", bytes(64)),
        ("an empty signature", b""),
        ("a signature of 63 bytes", seal.sign()[:63]),
        ("a signature of 65 bytes", seal.sign() + b"\0"),
    ):
        yield VectorDraft("NoSignature", words, replace(seal, signature=signature).encode(), "cose")
    if not kind.members:
        yield from _list_small(kind, seal)
    data = seal.encode()
    places: tuple[tuple[str, int, Layer], ...] = (
        ("in the signature's R", len(data) - 60, "cose"),
        ("in the signature's S", len(data) - 10, "cose"),
        ("in the key", data.index(kind.key.public) + 5, stranger_layer),
    )
    for words, at, layer in places:
        changed = data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :]
        yield VectorDraft("ChangedByte", words, changed, layer)


def _list_small(kind: StatementKind, seal: Seal) -> Iterator[VectorDraft]:
    """Yield statements with forged signatures for keys of small order. Any account may sign this
    kind of statement, so only the check of the key itself can reject them.
    """
    for point in curve.SMALL_ORDER:
        header = cbor.encode({1: -8, 4: point})
        forged = replace(seal, protected=header)
        message = cbor.encode(forged.get_structure())
        for signature in list(curve.forge(point, message))[:1]:
            made = replace(forged, signature=signature)
            yield VectorDraft("SmallOrderKey", f"forged under {point.hex()}", made.encode(), "cose")


def _list_forms(kind: StatementKind) -> Iterator[VectorDraft]:
    """Yield correctly signed statements whose COSE headers or arrays are malformed."""
    value = kind.sample("usual", 5)
    seal = kind.seal(cbor.encode(value))
    key = kind.key.public
    for flag, words, header in (
        ("WrongAlgorithm", "the header says ES256", {1: -7, 4: key}),
        ("WrongAlgorithm", "the header says Ed25519 by its newer number", {1: -19, 4: key}),
        ("WrongAlgorithm", "the algorithm as text", {1: "EdDSA", 4: key}),
        ("OtherHeader", "no key id", {1: -8}),
        ("OtherHeader", "no algorithm", {4: key}),
        ("OtherHeader", "a content type too", {1: -8, 3: 60, 4: key}),
        ("OtherHeader", "a key id of 31 bytes", {1: -8, 4: key[:31]}),
    ):
        made = replace(seal, protected=cbor.encode(header))
        yield _draft(flag, words, made, "cose", value)
    protected, _, payload, signature = seal.get_cose()
    for flag, words, cose in (
        ("OtherHeader", "an unprotected header", [protected, {"k": 0}, payload, signature]),
        ("DetachedPayload", "null for the payload", [protected, {}, None, signature]),
        ("OtherForm", "three parts", [protected, {}, payload]),
        ("OtherForm", "five parts", [protected, {}, payload, signature, b""]),
        ("OtherForm", "headers as an array", [protected, [], payload, signature]),
    ):
        yield VectorDraft(flag, words, seal.wrap(cbor.encode(cose)), "cose")
    context = [kind.tag, kind.committee, kind.epoch]
    cose_bytes = cbor.encode(seal.get_cose())
    for words, outer in (
        ("an envelope of three parts", context),
        ("an epoch below 0", [kind.tag, kind.committee, -1, cose_bytes]),
    ):
        yield VectorDraft("OtherForm", words, cbor.encode(outer), "cbor")


def _list_spellings(kind: StatementKind) -> Iterator[VectorDraft]:
    """Yield statements with CBOR faults in the envelope, or in a correctly signed payload."""
    value = kind.sample("usual", 6)
    seal = kind.seal(cbor.encode(value))
    data = seal.encode()
    for words, size in (
        ("nothing at all", 0),
        ("the first byte alone", 1),
        ("half of it", len(data) // 2),
        ("without its last byte", len(data) - 1),
        ("without its signature", len(data) - 66),
    ):
        yield VectorDraft("Truncated", words, data[:size], "cbor")
    yield VectorDraft("TrailingBytes", "a byte after the envelope", data + b"\0", "cbor")
    cose = cbor.encode(seal.get_cose())
    yield VectorDraft(
        "TrailingBytes", "a byte after the COSE_Sign1", seal.wrap(cose + b"\xf6"), "cbor"
    )
    yield VectorDraft("Tag", "the COSE_Sign1 with its tag, 18", seal.wrap(b"\xd2" + cose), "cbor")
    yield VectorDraft("Tag", "the envelope under tag 55799", b"\xd9\xd9\xf7" + data, "cbor")
    outer = [kind.tag, kind.committee, kind.epoch, cose]
    inner = seal.get_cose()
    for flag, fault in (
        ("NonShortestInt", "long_int"),
        ("NonShortestInt", "long_length"),
        ("IndefiniteLength", "indefinite_array"),
        ("IndefiniteLength", "indefinite_bytes"),
    ):
        if fault != "long_length":
            yield VectorDraft(
                flag, f"{fault} in the envelope", misspell(outer, fault) or b"", "cbor"
            )
        if fault != "long_int" and (spelled := misspell(inner, fault)):
            yield VectorDraft(flag, f"{fault} in the COSE_Sign1", seal.wrap(spelled), "cbor")
    yield from _list_payloads(kind, value)


PAYLOAD_FAULTS = (
    ("DuplicateKey", "duplicate_key", "a key twice"),
    ("UnsortedKeys", "unsorted", "keys in descending order"),
    ("NonShortestInt", "long_int", "an integer too long"),
    ("NonShortestInt", "long_length", "a length too long"),
    ("IndefiniteLength", "indefinite_map", "a map of indefinite length"),
    ("IndefiniteLength", "indefinite_bytes", "bytes of indefinite length"),
    ("Tag", "tag", "a tag"),
    ("Float", "float", "a float"),
    ("SimpleValue", "undefined", "undefined"),
    ("BigNumber", "bignum", "an integer beyond 64 bits"),
    ("KeyNotText", "number_key", "a number as a key"),
    ("NotText", "bad_utf8", "text that is not UTF-8"),
)


def _list_payloads(kind: StatementKind, value: Any) -> Iterator[VectorDraft]:
    for flag, fault, words in PAYLOAD_FAULTS:
        spelled = misspell(value, fault)
        if spelled is not None:
            made = kind.seal(spelled)
            comment = f"signed well, but the payload has {words}"
            yield VectorDraft(flag, comment, made.encode(), "cbor", None, spelled, made)
    made = kind.seal(cbor.encode(value) + b"\0")
    comment = "signed well, but a byte follows the payload"
    yield VectorDraft("TrailingBytes", comment, made.encode(), "cbor", None, made.payload, made)
    made = kind.seal(b"")
    yield VectorDraft(
        "Truncated", "signed well, but no payload", made.encode(), "cbor", None, b"", made
    )


def _list_schema(kind: StatementKind) -> Iterator[VectorDraft]:
    value = kind.sample("usual", 7)
    if kind.body is not None:
        body = {**value["body"], "type": "no_such_operation"}
        unknown = {**value, "body": body}
        made = kind.seal(cbor.encode(unknown))
        yield _draft("UnknownType", "an operation that nobody knows", made, "schema", unknown)
    for fault in list_faults(kind.struct, value, is_open=False):
        made = kind.seal(cbor.encode(fault.value))
        yield _draft(fault.flag, fault.comment, made, "schema", fault.value)
    limit = HEAD_BYTES_MAX if kind.check == "peer_head" else kind.size_max
    if limit <= 1_024:
        long = kind.seal(bytes(limit + 1))
        yield VectorDraft("TooLong", f"longer than {limit} bytes", long.encode(), "cbor")
