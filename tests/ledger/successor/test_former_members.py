"""Proofs across a change of members, and false states that the former members sign."""

import pytest
from msgspec.structs import replace

from crdt import facts
from crdt.heads import get_head
from devnet.vectors.fixtures.places import MEMBERS
from devnet.vectors.generators.proofs import certify
from devnet.vectors.scenarios.successors import make_predecessor
from identity import schema
from identity.errors import InvalidCertificate
from protocols.ledger.operations.operation import LeaveCommittee
from protocols.ledger.proofs import light
from protocols.ledger.proofs.light_state import StateBundle
from protocols.ledger.successor.proof import FinalProof, judge_history, replay_proof
from protocols.messages import CHECKPOINT_KIND, Checkpoint
from protocols.state_tree import digest_state
from tests.fuzz.successors import prove

LAST = 4
"""The position at which the first epoch ends."""


def live(end, *, is_changed=True):
    village = make_predecessor()
    if is_changed and end >= LAST:
        village.act(("m4", LeaveCommittee()))
        assert village.chain.get_committee().start == LAST
    while village.chain.get_position() < end:
        village.act()
    return village


def certify_state(village, epoch):
    """The present state, as a snapshot that the members of `epoch` have signed."""
    chain = village.chain
    ends = ()
    if epoch:
        step, made = village.steps[LAST - 1]
        index = [type(each) for each in made].index(facts.EpochBegan)
        proven = light.prove_items(step.entry.header, step.entry.items, [index])
        ends = (light.EpochEnd(proven, village.certify(schema.encode(get_head(proven.header)))),)
    state = chain.dump_state()
    vote = Checkpoint(seq=chain.get_position(), state=digest_state(state), head=chain.get_head())
    where = {"network": village.committee.network, "committee": village.committee.id}
    signed = certify(MEMBERS[:3], schema.encode(vote), kind=CHECKPOINT_KIND, epoch=epoch, **where)
    return FinalProof(StateBundle(*where.values(), ends, signed.encode(), state), ())


def judge(own, offered):
    genesis = make_predecessor().genesis
    return judge_history(replay_proof(own, genesis), replay_proof(offered, genesis))


def falsify(village, part):
    books = village.chain.state.books
    alice = village.keys["alice"].public
    forger = village.keys["m1"].public
    if part == "parameters":
        books.parameters = replace(books.parameters, operation_fee=9)
    elif part == "writers":
        books.cells.writers.clear()
    else:
        target = (forger, "free") if part == "credits" else (alice, "bonded")
        move = facts.Move(alice, "free", *target, 500)
        books.emit(facts.Paid(account=alice, to=forger, amount=500, moves=(move,)))
    return village


def test_honest_proofs_agree_across_a_change_of_members():
    later = prove(live(LAST + 2))
    at_end = certify_state(live(LAST), 0)
    continued = replace(at_end, batches=later.batches[LAST:])
    proofs = (later, at_end, continued, certify_state(live(LAST + 1), 1))
    for own in (prove(live(LAST - 1)), *proofs):
        assert {judge(own, offered) for offered in proofs} == {"agrees"}


@pytest.mark.parametrize("known", [0, 1, 2])
@pytest.mark.parametrize("appended", [0, 2])
def test_a_false_state_under_true_heads_conflicts(known, appended):
    forged = certify_state(falsify(live(LAST), "credits"), 0)
    forged = replace(forged, batches=prove(live(LAST + appended)).batches[LAST:])
    assert judge(prove(live(LAST + known)), forged) == "conflicts"


def test_members_certify_nothing_after_their_term():
    own = certify_state(live(LAST + 2), 1)
    with pytest.raises(InvalidCertificate, match="epoch 0"):
        judge(own, certify_state(live(LAST + 1), 0))
    for end in (LAST + 1, LAST + 3):
        assert judge(own, certify_state(live(end, is_changed=False), 0)) == "conflicts"


@pytest.mark.parametrize("part", ["credits", "bonds", "writers", "parameters"])
def test_an_offer_from_before_the_own_snapshot_must_carry_the_same(part):
    village = live(LAST + 1)
    own = replay_proof(certify_state(village, 1), village.genesis)
    offered = replay_proof(certify_state(live(LAST), 0), village.genesis)
    village.chain = offered.chain
    falsify(village, part)
    assert judge_history(own, offered) == "outdated"
