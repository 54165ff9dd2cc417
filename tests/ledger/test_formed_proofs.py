"""Proofs of tasks in a formed committee: the founding committee shows who its members are."""

import base64
import json

import msgspec
import pytest
import trio
from msgspec.structs import replace

from identity.errors import EconodeError
from node.ledger.audit import proven
from node.ledger.audit.formed_proofs import check_document, prove_formed
from node.ledger.audit.prove import prove_about
from node.ledger.audit.proven import TrustRoots
from node.ledger.ledger import Ledger
from node.problem import Problem
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.proofs.light import make_anchor
from protocols.ledger.proofs.light_formed import decode_formed_proof, encode_formed_proof
from protocols.ledger.proofs.light_state import is_state
from tests.ledger.network import CREATED_MS, MEMBERS, Network
from tests.ledger.test_verify_committees import form, write

NOW_MS = CREATED_MS + 60_000


class Town:
    """A ledger with the committees `work` and `other` of the same members. `work` has tasks."""

    def __init__(self, path, *, has_formation=True):
        self.path, self.main = path, Network()
        self.trust = TrustRoots(self.main.genesis, make_anchor(self.main.genesis))
        self.span_ms = self.trust.anchor.unbonding_ms
        batches, parts = [self.main.make_genesis_batch()], {}
        for name in ("work", "other"):
            formed, *founding = form(self.main, name, 100_000)
            batches += formed * has_formation
            network = Network(tuple(founding))
            parts[name] = (network, [network.make_genesis_batch(), *network.make_task_batches()])
        self.work, self.other = parts["work"][0], parts["other"][0]
        write(path, (self.main, batches), *parts.values())

    def certify_state(self, **border):
        """Keep a state of `main`, in which its border to `work` has these values."""
        borders, id_ = self.main.chain.state.books.borders, self.work.committee.id
        borders[id_] = replace(borders[id_], **border)
        self.main.order((MEMBERS[0], Transfer(MEMBERS[1].public, 1)))

        async def keep():
            async with Ledger.open(self.path, self.main.id) as ledger:
                await ledger.keep_state(self.main.make_snapshot())

        trio.run(keep)

    def prove(self, now_ms=NOW_MS, network=None, about="task"):
        network = network or self.work
        task = network.chain.list_tasks()[0].task.hex()
        return prove_formed(self.path, self.trust, network.committee.id, about, task, None, now_ms)

    def check(self, document, now_ms=NOW_MS, trusted=("work", "other")):
        """The reader has a fresh anchor of `main`."""
        data = document if isinstance(document, bytes) else msgspec.json.encode(document)
        trust = TrustRoots(self.trust.genesis, replace(self.trust.anchor, time_ms=now_ms))
        return check_document(data, trust, now_ms, trusted)


@pytest.fixture
def town(tmp_path):
    return Town(tmp_path / "ledger.sqlite3")


def split(document):
    return decode_formed_proof(base64.b64decode(document.proof))


def join(document, **parts):
    proof = encode_formed_proof(split(document)._replace(**parts))
    return replace(document, proof=base64.b64encode(proof).decode())


def test_a_task_is_proven_to_a_reader_that_trusts_its_committee(town):
    document, id_ = town.prove(), town.work.committee.id.hex()
    assert (document.committee, document.facts[0]["kind"]) == (id_, "task_opened")
    assert town.check(document, trusted=["work"]) == town.check(document, trusted=[id_]) == document
    pretty = json.dumps(msgspec.to_builtins(document), indent=1).replace("/", "\\/")
    assert town.check(pretty.encode()) == document
    for trusted in ([], ["other", "main"]):
        with pytest.raises(Problem, match="from committee work, which `trust` does not name"):
            town.check(document, trusted=trusted)


def test_any_altered_byte_is_refused(town):
    data = msgspec.json.encode(town.prove())
    for place in range(0, len(data), 23):
        with pytest.raises(EconodeError):
            town.check(data[:place] + bytes([data[place] ^ 1]) + data[place + 1 :])
    with pytest.raises(EconodeError, match="not a saved API response"):
        town.check(b'{"position":0,' + data[1:])


def test_the_formation_of_one_committee_lends_another_no_trust(town):
    lent = join(town.prove(network=town.other), members=split(town.prove()).members)
    with pytest.raises(EconodeError, match="does not show the formation of its committee"):
        town.check(lent, trusted=["work"])


def test_a_formed_committee_proves_nothing_but_tasks(town):
    with pytest.raises(Problem, match="only tasks and their results"):
        town.prove(about="members")
    id_ = town.work.committee.id
    facts = prove_about(town.path, town.main.id, id_, "members", "")
    trust = TrustRoots(town.trust.genesis, replace(town.trust.anchor, committee=id_))
    members = proven.make_document("members", "", facts, trust, NOW_MS)
    with pytest.raises(EconodeError, match="proves tasks and results, got members"):
        town.check(join(replace(members, proof=town.prove().proof), facts=facts))


def test_an_old_formation_proves_nothing_and_the_state_takes_its_place(town):
    early, late_ms = town.prove(), NOW_MS + town.span_ms
    with pytest.raises(EconodeError, match="members is 14 days old"):
        town.check(early, late_ms)
    with pytest.raises(Problem, match="members is 14 days old"):
        town.prove(late_ms)
    town.certify_state(time_ms=late_ms - 1)
    assert town.prove() == early
    late = town.prove(late_ms)
    assert is_state(split(late).members)
    assert town.check(late, late_ms) == late
    with pytest.raises(EconodeError, match="members is 14 days old"):
        town.check(late, late_ms + town.span_ms)


@pytest.mark.parametrize("frozen", [False, True])
def test_without_the_formation_the_state_shows_members_that_were_not_caught(tmp_path, frozen):
    town = Town(tmp_path / "ledger.sqlite3", has_formation=False)
    with pytest.raises(Problem, match="lacks the formation; no quorum has certified a snapshot"):
        town.prove()
    town.certify_state(frozen=frozen)
    if frozen:
        with pytest.raises(Problem, match="work was caught signing two conflicting logs"):
            town.prove()
    else:
        assert town.check(town.prove()) == town.prove()


def test_a_proof_of_the_founding_committee_needs_no_trust(town):
    proof = prove_about(town.path, town.main.id, town.main.committee.id, "members", "")
    document = proven.make_document("members", "", proof, town.trust, NOW_MS)
    assert town.check(document, trusted=[]) == document
