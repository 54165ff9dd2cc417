"""Makes valid and invalid test vectors of four formats of files.

They are proofs of a committee's whole state, proofs from a committee that another one has formed,
encrypted inputs and results (blobs), and exported logs. The data comes from a `VectorVillage`, a
small simulated committee.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace
from nacl import bindings as sodium
from nacl.encoding import RawEncoder
from nacl.hash import blake2b

from crdt import log
from crdt.heads import get_head
from devnet.vectors.cases import BlobCase, FileCase, StepCase
from devnet.vectors.checks.check_cases import load_chain, load_request
from devnet.vectors.fixtures.places import CREATED_MS, MEMBERS, STRANGER, Seal, digest, make_key
from devnet.vectors.form import Layer, Setting, VectorFile
from devnet.vectors.generators.draft import VectorDraft, make_file
from devnet.vectors.generators.proofs import QUORUM
from devnet.vectors.scenarios.formed import Formation
from devnet.vectors.scenarios.stories import commit_reveal
from devnet.vectors.scenarios.village import VectorVillage
from identity import schema, sealing
from protocols.ledger.proofs import archive, light
from protocols.ledger.proofs.light_formed import FormedProof, encode_formed_proof
from protocols.ledger.proofs.light_state import StateBundle, encode_state
from protocols.ledger.semantics import SUPPORTED
from protocols.messages import (
    CHECKPOINT_KIND,
    COMMIT_KIND,
    Checkpoint,
    Commit,
    compute_batch_digest,
)

_NOW_MS = CREATED_MS + 1_000_000


def make_files() -> Iterator[VectorFile]:
    with VectorVillage.under_version(SUPPORTED):
        village = commit_reveal()
        formation = Formation()
    committee = village.committee
    reader = Setting(
        network=committee.network.hex(),
        committee=committee.id.hex(),
        members=tuple(key.hex() for key in committee.members),
        now_ms=_NOW_MS,
        anchor_ms=CREATED_MS,
        unbonding_ms=village.genesis.parameters.unbonding_ms,
    )
    about = "Light proofs of a committee's whole state."
    yield make_file("state-proof", "state_proof", about, reader, _list_state_proofs(village))
    about = "Light proofs from a committee that the founding committee formed."
    clock = Setting(now_ms=_NOW_MS)
    yield make_file("formed-proof", "formed_proof", about, clock, _list_formed_proofs(formation))
    about = "Encrypted inputs, their results, and the box that gives an agent the key."
    yield make_file("sealed-blob", "sealed_blob", about, Setting(), _list_blobs())
    about = "Exported files of a committee's log."
    yield make_file("archive", "archive", about, Setting(), _list_archives(village))


def _flip(data: bytes) -> bytes:
    """`data` with its last bit changed."""
    return data[:-1] + bytes([data[-1] ^ 1])


def _bundle_state(
    village: VectorVillage, signers: int = QUORUM, kind: str = CHECKPOINT_KIND
) -> StateBundle:
    chain = village.chain
    committee = village.committee
    checkpoint = Checkpoint(chain.get_position(), chain.get_head(), chain.compute_state_digest())
    certificate = village.certify(schema.encode(checkpoint), kind, signers)
    return StateBundle(committee.network, committee.id, (), certificate, chain.dump_state())


def _list_state_proofs(village: VectorVillage) -> Iterator[VectorDraft]:
    good = _bundle_state(village)
    yield VectorDraft("Valid", "certified by a quorum", encode_state(good))
    yield VectorDraft(
        "Valid", "certified by all", encode_state(_bundle_state(village, len(MEMBERS)))
    )
    wrong: tuple[tuple[str, str, StateBundle, Layer], ...] = (
        ("TooFewSigners", "two of four members", _bundle_state(village, QUORUM - 1), "semantics"),
        ("WrongType", "signed as a head", _bundle_state(village, kind=log.HEAD_KIND), "semantics"),
        ("WrongHash", "an earlier state", replace(good, state=village.steps[0][0].state), "schema"),
        ("WrongNetwork", "of another network", replace(good, network=digest("other")), "schema"),
    )
    for flag, comment, bundle, layer in wrong:
        yield VectorDraft(flag, comment, encode_state(bundle), layer)
    yield VectorDraft(
        "ChangedByte", "not what its digest covers", _flip(encode_state(good)), "schema"
    )
    yield VectorDraft("Truncated", "without its last byte", encode_state(good)[:-1], "cbor")


def _list_formed_proofs(formation: Formation) -> Iterator[VectorDraft]:
    parent = formation.parent
    child = formation.child
    facts, exported = formation.export_to_parent("m1", STRANGER.public, 40)
    consent = next(iter(parent.steps[-1][1]))
    by_state = encode_state(_bundle_state(parent))
    of_parent = light.encode_bundle(
        replace(light.decode_bundle(formation.proof), committee=child.committee.id)
    )
    cases: tuple[tuple[str, str, bytes, bytes, Layer | None], ...] = (
        ("Valid", "the formation shows the members", formation.proof, facts, None),
        ("Valid", "the founding committee's state shows the members", by_state, facts, None),
        ("MissingProof", "another fact than the formation", parent.prove(consent), facts, "schema"),
        ("TooFewSigners", "two of four", formation.proof, child.prove(exported, 2), "semantics"),
        ("WrongCommittee", "certified as the founders", formation.proof, of_parent, "semantics"),
    )
    for flag, comment, members, proven, layer in cases:
        file = encode_formed_proof(FormedProof(members, proven))
        yield VectorDraft(
            flag, comment, schema.encode(FileCase(schema.encode(parent.genesis), file)), layer
        )


def _make_box(reader: bytes, key: bytes) -> bytes:
    """Encrypt `key` for `reader` as `sealing.box_key` does, but with a fixed one-time key instead
    of a random one, so that the vectors never change.
    """
    theirs = sodium.crypto_sign_ed25519_pk_to_curve25519(reader)
    public, secret = sodium.crypto_box_seed_keypair(digest("econode/vectors box"))
    nonce = blake2b(public + theirs, sodium.crypto_box_NONCEBYTES, encoder=RawEncoder)
    return public + sodium.crypto_box(key, nonce, theirs, secret)


def _make_blob(content: bytes, result: bytes) -> BlobCase:
    secret = digest("econode/vectors secret")
    reader = make_key("reader")
    blob = sealing.seal(secret, content)
    key = sealing.derive_key(secret, blob)
    answer = sealing.seal_result(key, blob, result)
    return BlobCase(
        secret, content, key, blob, result, answer, reader.seed, _make_box(reader.public, key)
    )


def _list_blobs() -> Iterator[VectorDraft]:
    good = _make_blob(b"a private input", b"its result")
    as_input = sealing.seal(good.secret, good.result)
    cases: tuple[tuple[str, str, BlobCase], ...] = (
        ("Valid", "an input and its result", good),
        ("Valid", "a result that equals its input has another nonce", _make_blob(b"same", b"same")),
        ("EdgeOfBounds", "no content", _make_blob(b"", b"")),
        ("ChangedByte", "in the blob's tag", replace(good, blob=_flip(good.blob))),
        ("ChangedByte", "in the box", replace(good, box=_flip(good.box))),
        ("WrongInput", "another owner's secret", replace(good, secret=digest("other"))),
        ("WrongInput", "a box for another reader", replace(good, reader_seed=STRANGER.seed)),
        ("WrongResult", "a result encrypted like an input", replace(good, result_blob=as_input)),
    )
    for flag, comment, case in cases:
        is_valid = flag in ("Valid", "EdgeOfBounds")
        yield VectorDraft(flag, comment, schema.encode(case), None if is_valid else "semantics")


def _record_batch(
    village: VectorVillage, step: StepCase, signers: int = QUORUM
) -> archive.BatchRecord:
    chain = load_chain(step)
    committee = village.committee
    digests = [load_request(data, chain).digest for data in step.operations]
    batch = compute_batch_digest(step.time_ms, digests)
    vote = schema.encode(Commit(0, step.position + 1, batch, step.time_ms))
    seals = (Seal(key, vote, COMMIT_KIND, committee.network, committee.id) for key in MEMBERS)
    proof = tuple(seal.encode() for seal in seals)[:signers]
    return archive.BatchRecord(batch, step.time_ms, step.operations, proof, step.entry)


def _write_archive(records: Sequence[archive.AnyRecord]) -> bytes:
    writer = archive.RecordWriter()
    return b"".join(map(writer.encode, records)) + writer.encode_end()


def _list_archives(village: VectorVillage) -> Iterator[VectorDraft]:
    committee = village.committee
    steps = [step for step, _ in village.steps[:2]]
    header = archive.LogsHeader("econode/logs", 1, committee.network, (committee.id,), "none", None)
    genesis = archive.BatchRecord(
        committee.network, CREATED_MS, (), (), village.chain.genesis_entry
    )
    first, second = (_record_batch(village, step) for step in steps)
    head = village.certify(schema.encode(get_head(second.entry.header)))
    begin = (header, genesis, first)
    good = _write_archive((*begin, second, archive.CertificateRecord(committee.id, 2, head)))
    said = second.entry.header
    lie = log.append(said.author, 2, said.previous, said.time_ms, second.entry.items[:-1])
    weak = _record_batch(village, steps[1], QUORUM - 1)
    foreign = replace(header, network=digest("other"))
    cases = (
        ("Valid", "two batches, and the certificate of the last", good),
        ("Valid", "a batch without a certificate", _write_archive(begin)),
        ("WrongPosition", "a batch is missing", _write_archive((header, genesis, second))),
        ("TooFewSigners", "two COMMITs of four", _write_archive((*begin, weak))),
        ("WrongResult", "a fact left out", _write_archive((*begin, replace(second, entry=lie)))),
        ("WrongNetwork", "of another network", _write_archive((foreign, genesis))),
        ("Truncated", "without its last byte", good[:-1]),
        ("TrailingBytes", "a byte after the end", good + b"\x40"),
        ("WrongHash", "another digest at the end", _flip_digest(good)),
    )
    for flag, comment, file in cases:
        data = schema.encode(FileCase(schema.encode(village.genesis), file))
        yield VectorDraft(flag, comment, data, None if flag == "Valid" else "semantics")


def _flip_digest(file: bytes) -> bytes:
    """The exported file with one bit of its final digest changed."""
    end = file.rindex(b"digest") + len(b"digest") + 3  # skip the field's name and CBOR header
    return _flip(file[:end]) + file[end:]
