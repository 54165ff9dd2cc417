"""Checks test vectors with several signatures: certificates, forks, evidence, proofs, files.

Each check raises if it rejects the bytes. A light proof shows a fact or a state to a reader that
has no log, only the committee's members at some epoch (its anchor), which come from the
`Setting`.
"""

import tempfile
from pathlib import Path

from crdt.heads import ForkProof, Prover, check_fork
from crdt.replica import EntryWithProof, Replica
from devnet.vectors.cases import CASE_BYTES_MAX, EntryCase, FileCase
from devnet.vectors.checks.check_cases import WrongResult, read_genesis
from devnet.vectors.form import InvalidVectors, Setting
from identity import schema
from identity.certificate import Certificate
from identity.errors import InvalidCertificate
from node.ledger.audit.formed_proofs import verify_members_proof
from node.ledger.audit.imports import load_and_check
from node.ledger.audit.proven import TrustRoots
from protocols.auction.result_file import VerifiedResult, verify_result
from protocols.ledger.evidence import AllegedOffence, Evidence
from protocols.ledger.evidence import check as check_claim
from protocols.ledger.proofs import light, light_state
from protocols.ledger.proofs.light_formed import decode_formed_proof
from protocols.ledger.semantics import SUPPORTED
from protocols.pbft.committee import Committee


def get_place(setting: Setting) -> Committee:
    """The committee of a setting, under the newest version of the rules. Raises InvalidVectors."""
    try:
        members = tuple(bytes.fromhex(key) for key in setting.members)
        network = bytes.fromhex(setting.network)
        committee = bytes.fromhex(setting.committee)
        members = members or (bytes(32),)
        parts = (network, committee, setting.epoch, members, setting.start)
        return Committee(*parts, semantics=SUPPORTED)
    except ValueError as error:
        raise InvalidVectors(f"the setting: {error}") from None


def make_prover(setting: Setting) -> Prover:
    """A verifier of log proofs that knows only the setting's committee, at its epoch."""
    committee = get_place(setting)
    return Prover(committee.network, {committee.id: (committee.make_voters(),)})


def check_certificate(setting: Setting, data: bytes) -> None:
    """Check a quorum's certificate, which must have the setting's type, committee and epoch."""
    committee = get_place(setting)
    found = Certificate.decode(data, committee.network, size_max=setting.size_max)
    context = found.context
    if (context.kind, context.committee, context.epoch) != (
        setting.kind,
        committee.id,
        committee.epoch,
    ):
        raise InvalidCertificate("of another place")
    found.check(committee.members, committee.q)


def check_entry(setting: Setting, data: bytes) -> None:
    """Check a log entry and its proof, as a node does that replicates the log."""
    case = schema.decode(data, EntryCase, size_max=CASE_BYTES_MAX)
    Replica(make_prover(setting)).merge(EntryWithProof(case.entry, case.proof))


def check_fork_proof(setting: Setting, data: bytes) -> ForkProof:
    return check_fork(data, make_prover(setting))


def check_evidence(setting: Setting, data: bytes) -> AllegedOffence:
    known = get_place(setting)

    def find(committee: bytes, epoch: int) -> Committee | None:
        return known if (committee, epoch) == (known.id, known.epoch) else None

    evidence = schema.decode(data, Evidence, size_max=CASE_BYTES_MAX)
    return check_claim(evidence, known.network, find)


def check_light(setting: Setting, data: bytes) -> light.ProvenFacts:
    """Check a light proof of facts, trusting the setting's members as of the setting's epoch."""
    return light.verify_bundle(light.decode_bundle(data), _make_anchor(setting), setting.now_ms)


def check_auction_result(setting: Setting, data: bytes) -> VerifiedResult:
    """Check the file that proves an auction's result, trusting the setting's members."""
    return verify_result(data, _make_anchor(setting), setting.now_ms)


def check_state_proof(setting: Setting, data: bytes) -> None:
    """Check a light proof of a committee's whole state, trusting the setting's members."""
    light_state.verify_state(light_state.decode_state(data), _make_anchor(setting), setting.now_ms)


def check_formed_proof(setting: Setting, data: bytes) -> None:
    """Check a light proof from a committee that was formed later, trusting only the genesis."""
    case = schema.decode(data, FileCase, size_max=CASE_BYTES_MAX)
    genesis, _ = read_genesis(case.genesis)
    members, facts = decode_formed_proof(case.file)
    bundle = light.decode_bundle(facts)
    trust = TrustRoots(genesis, light.make_anchor(genesis))
    _, anchor = verify_members_proof(members, bundle.committee, trust, setting.now_ms)
    light.verify_bundle(bundle, anchor, setting.now_ms)


def check_archive(_: Setting, data: bytes) -> None:
    """Check an exported file of logs, as a node does before it imports the file."""
    case = schema.decode(data, FileCase, size_max=CASE_BYTES_MAX)
    genesis, _committee = read_genesis(case.genesis)
    with tempfile.TemporaryDirectory() as name:
        source = Path(name) / "logs"
        source.write_bytes(case.file)
        _header, report = load_and_check(source, source.parent, genesis)
    if not report.is_valid:
        raise WrongResult(report.findings[0].problem if report.findings else "credits are lost")


def _make_anchor(setting: Setting) -> light.Anchor:
    committee = get_place(setting)
    return light.Anchor(
        network=committee.network,
        committee=committee.id,
        epoch=committee.epoch,
        start=0,
        members=committee.members,
        time_ms=setting.anchor_ms,
        unbonding_ms=setting.unbonding_ms,
    )
