"""Light proofs: they show that facts (records of changes) are in a committee's log, to a client
that does not replay the log. The client trusts only an anchor: the members of one epoch (period of
fixed membership).

A proof, or bundle, first leads from the anchor to the present members: each `EpochEnd` names the
next members, under the signatures of a quorum of members that are already known. Then it shows the
facts of one log entry with their Merkle paths (RFC 6962, section 2.1.1), and the headers from that
entry up to one that a quorum of the last epoch certified.

Former members that have their bonds back can sign anything at no risk. So an anchor older than the
network's `unbonding_ms` proves nothing (weak subjectivity), and a client saves a newer one whenever
it has checked a bundle. docs/spec/protocol-light.md describes the bytes.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

import msgspec

from crdt import log
from crdt.facts import AnyFact, EpochBegan, Semantics, decode_fact
from crdt.heads import Prover, get_head
from identity import schema
from identity.certificate import Certificate
from identity.errors import EconodeError, InvalidSchema
from identity.schema import U63, CommitteeId, Digest, Key, TimeMs
from protocols.genesis import MEMBERS_MAX, Genesis
from protocols.ledger.proofs.proof_file import unwrap, wrap
from protocols.messages import CERTIFICATE_BYTES_MAX
from protocols.pbft.committee import Committee

FORMAT = "econode/light"
VERSION = 1
BUNDLE_BYTES_MAX = 64 * 1024 * 1024
EPOCHS_MAX = 4_096
"""The most epochs in one bundle. A client that is further behind verifies several bundles in
turn."""
HEADERS_MAX = 4_096
"""The most log headers between the entry with the facts and the certified entry."""
FACTS_MAX = 4_096
PATH_MAX = 16
"""log.ITEMS_MAX leaves make a tree of this height."""

CertificateBytes = Annotated[bytes, msgspec.Meta(max_length=CERTIFICATE_BYTES_MAX)]


class StaleAnchor(EconodeError):
    """The trusted anchor is older than `unbonding_ms`, so its members may have withdrawn their
    bonds."""


class ProvenFact(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The item at `index` of an entry, with its path to the entry's root."""

    data: Annotated[bytes, msgspec.Meta(max_length=log.ITEM_BYTES_MAX)]
    index: U63
    path: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=PATH_MAX)]


class ProvenEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A header of the committee's log and some of the `count` items of its entry."""

    header: log.Header
    count: U63
    facts: Annotated[tuple[ProvenFact, ...], msgspec.Meta(max_length=FACTS_MAX)]


class EpochEnd(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The last log entry of an epoch, with the `EpochBegan` fact that names the next members, and a
    certificate of the outgoing members."""

    entry: ProvenEntry
    certificate: CertificateBytes


class Bundle(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Facts of one entry with their proof. `headers` are the headers after the entry's, up to the
    certified one; if there are none, the entry itself is certified."""

    network: Digest
    committee: CommitteeId
    epochs: Annotated[tuple[EpochEnd, ...], msgspec.Meta(max_length=EPOCHS_MAX)]
    entry: ProvenEntry
    headers: Annotated[tuple[log.Header, ...], msgspec.Meta(max_length=HEADERS_MAX)]
    certificate: CertificateBytes


class Anchor(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The starting point that a client trusts: the members in `epoch`, as of the agreed time
    `time_ms`. `semantics` is that epoch's version of the rules."""

    network: Digest
    committee: CommitteeId
    epoch: U63
    start: U63
    members: Annotated[tuple[Key, ...], msgspec.Meta(min_length=1, max_length=MEMBERS_MAX)]
    time_ms: TimeMs
    unbonding_ms: TimeMs
    semantics: Semantics = 1


@dataclass(frozen=True, slots=True)
class ProvenFacts:
    """The facts that a bundle proves, and an updated `anchor` that is as new as the bundle's
    certificate. `signers` of `n` members signed that certificate.
    """

    position: int
    time_ms: int
    facts: tuple[AnyFact, ...]
    certified_position: int
    signers: int
    n: int
    anchor: Anchor
    followed: tuple[tuple[Committee, int], ...]
    """The epochs after the trusted one, each with the agreed time at which it began."""


def make_anchor(genesis: Genesis) -> Anchor:
    """The trust anchor that follows from a network's genesis."""
    committee = genesis.make_committee()
    return Anchor(
        network=committee.network,
        committee=committee.id,
        epoch=committee.epoch,
        start=committee.start,
        members=committee.members,
        time_ms=genesis.created_ms,
        unbonding_ms=genesis.parameters.unbonding_ms,
        semantics=committee.semantics,
    )


def prove_items(header: log.Header, items: Sequence[bytes], chosen: Sequence[int]) -> ProvenEntry:
    """The entry with `header`, and Merkle proofs of its items at the `chosen` indices."""
    paths = log.compute_paths(items, chosen)
    facts = tuple(ProvenFact(items[i], i, path) for i, path in zip(chosen, paths, strict=True))
    return ProvenEntry(header, len(items), facts)


def encode_bundle(bundle: Bundle) -> bytes:
    """The bytes of a bundle file: [FORMAT, VERSION, SHA-256 of the payload, payload]."""
    return wrap(FORMAT, VERSION, schema.encode(bundle))


def decode_bundle(data: bytes) -> Bundle:
    """Decode a bundle without verifying it. Raises InvalidBytes for anything but a whole bundle."""
    payload = unwrap(FORMAT, VERSION, data, BUNDLE_BYTES_MAX, "light proof")
    return schema.decode(payload, Bundle, size_max=BUNDLE_BYTES_MAX)


def verify_bundle(bundle: Bundle, anchor: Anchor, now_ms: int) -> ProvenFacts:
    """Verify `bundle` from the trusted `anchor`, and return the facts that it proves. `now_ms` is
    the client's own clock.

    Raises StaleAnchor, or InvalidBytes when it proves nothing.
    """
    check_anchor(anchor, bundle.network, bundle.committee, now_ms)
    committee, followed = follow_epochs(anchor, bundle.epochs)
    time_ms = anchor.time_ms
    if followed:
        _, time_ms = followed[-1]
    certified = _check_chain(bundle)
    signers = _check_head(committee, certified, bundle.certificate)
    facts = _verify_and_decode_facts(bundle.entry)
    return ProvenFacts(
        position=bundle.entry.header.position,
        time_ms=bundle.entry.header.time_ms,
        facts=facts,
        certified_position=certified.position,
        signers=signers,
        n=committee.n,
        anchor=msgspec.structs.replace(
            anchor,
            epoch=committee.epoch,
            start=committee.start,
            members=committee.members,
            semantics=committee.semantics,
            time_ms=max(anchor.time_ms, time_ms, certified.time_ms),
        ),
        followed=tuple(followed),
    )


def check_anchor(anchor: Anchor, network: bytes, committee: bytes, now_ms: int) -> None:
    """Raise StaleAnchor if the anchor is too old, or InvalidSchema if it belongs to another network
    or committee than the proof.
    """
    if now_ms - anchor.time_ms > anchor.unbonding_ms:
        days = (now_ms - anchor.time_ms) // 86_400_000
        raise StaleAnchor(
            f"the trusted anchor is {days} days old: former members may sign anything"
        )
    if (network, committee) != (anchor.network, anchor.committee):
        raise InvalidSchema("a proof of another network or committee than the anchor's")


def follow_epochs(
    anchor: Anchor, epochs: Sequence[EpochEnd]
) -> tuple[Committee, list[tuple[Committee, int]]]:
    """Verify the ends of `epochs` from the anchor on. Return the last epoch's committee, and a list
    of every committee after the anchor's with the agreed time at which it began. Raises
    InvalidBytes."""
    committee = _make_committee(anchor)
    followed: list[tuple[Committee, int]] = []
    for end in epochs:
        began = _read_epoch_began(end)
        if began.epoch <= committee.epoch:
            continue  # the anchor is newer
        committee, time_ms = _verify_epoch_change(committee, end, began)
        followed.append((committee, time_ms))
    return committee, followed


def _make_committee(anchor: Anchor) -> Committee:
    try:
        parts = (anchor.network, anchor.committee, anchor.epoch, anchor.members, anchor.start)
        return Committee(*parts, semantics=anchor.semantics)
    except ValueError as error:
        raise InvalidSchema(f"the anchor: {error}") from None


def _read_epoch_began(end: EpochEnd) -> EpochBegan:
    facts = _verify_and_decode_facts(end.entry)
    if len(facts) != 1 or not isinstance(facts[0], EpochBegan):
        raise InvalidSchema("an epoch is ended by one EpochBegan")
    return facts[0]


def follow_end(committee: Committee, end: EpochEnd) -> Committee:
    """The epoch after `committee`'s, which `end` proves. Raises InvalidBytes."""
    return _verify_epoch_change(committee, end, _read_epoch_began(end))[0]


def read_ended(end: EpochEnd) -> int:
    """The number of the epoch that `end` claims to end. Raises InvalidBytes."""
    return _read_epoch_began(end).epoch - 1


def _verify_epoch_change(
    committee: Committee, end: EpochEnd, began: EpochBegan
) -> tuple[Committee, int]:
    """The epoch after `committee`'s, and the agreed time at which it began."""
    header = end.entry.header
    if began.epoch != committee.epoch + 1:
        raise InvalidSchema(f"epoch {began.epoch} does not follow epoch {committee.epoch}")
    _check_head(committee, header, end.certificate)
    if began.semantics < committee.semantics:
        raise InvalidSchema(f"epoch {began.epoch} goes back to former semantics")
    parts = (committee.network, committee.id, began.epoch, began.members)
    try:
        successor = Committee(*parts, header.position, semantics=began.semantics)
        return successor, header.time_ms
    except ValueError as error:
        raise InvalidSchema(f"epoch {began.epoch}: {error}") from None


def _check_head(committee: Committee, header: log.Header, proof: bytes) -> int:
    """Verify that `proof` certifies `header`, and return the number of its signers."""
    prover = Prover(committee.network, {committee.id: (committee.make_voters(),)})
    prover.check(get_head(header), proof)
    certificate = Certificate.decode(proof, committee.network, size_max=CERTIFICATE_BYTES_MAX)
    return len(certificate.signatures)


def _check_chain(bundle: Bundle) -> log.Header:
    """Check that each header links to the one before it, and return the last."""
    last = bundle.entry.header
    for header in bundle.headers:
        if (header.position, header.previous) != (last.position + 1, last.hash()):
            raise InvalidSchema(f"header {header.position} does not link to the one before it")
        last = header
    return last


def _verify_and_decode_facts(entry: ProvenEntry) -> tuple[AnyFact, ...]:
    for fact in entry.facts:
        if not log.verify_path(fact.data, fact.index, entry.count, fact.path, entry.header.root):
            raise InvalidSchema(f"item {fact.index} is not in the entry")
    return tuple(decode_fact(fact.data) for fact in entry.facts)
