"""Transfers under one signature do what they would have done one by one."""

from hypothesis import given
from hypothesis import strategies as st

from crdt.facts import Paid, Rejected
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.operations.payments import Payment, Transfers
from tests.ledger.rules.world import World

AMOUNTS = st.sampled_from([1, 7, 49_997, 49_999, 99_995, 99_999, 100_000])


def describe(fact):
    return (fact.reason, fact.moves) if isinstance(fact, Rejected) else fact


@given(
    st.lists(
        st.tuples(st.sampled_from(["m1", "alice", "no key"]), AMOUNTS), min_size=1, max_size=5
    ),
    st.sampled_from([0, 1, 3]),
)
def test_each_has_its_own_fee_and_fact_until_one_is_refused(wanted, fee):
    shared, alone = (World(semantics=4, operation_fee=fee) for _ in range(2))
    pairs = [(shared.keys.get(to, bytes(32)), amount) for to, amount in wanted]
    expected = []
    for pair in pairs:
        made = alone.run(alone.sign("alice", Transfer(*pair)))
        # Without credits for its fee an operation leaves no trace.
        expected += [describe(fact) for fact in made] or [("insufficient_credits", ())]
        if not isinstance(expected[-1], Paid):
            break
    facts = shared.run(shared.sign("alice", Transfers(tuple(Payment(*pair) for pair in pairs))))
    assert [describe(fact) for fact in facts] == expected
    assert shared.state.stake.balances() == alone.state.stake.balances()
    if isinstance(facts[-1], Rejected):
        assert facts[-1].detail == f"{len(facts) - 1} {facts[-1].reason}"
