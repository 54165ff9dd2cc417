"""Cells beside a plain model: whatever is written, by whom and when, both say the same."""

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from crdt.facts import CellEnded, CellWritten, Rejected
from protocols.ledger.cells.rules import RECORD_DEPOSIT
from protocols.ledger.operations.cells import NameWriter, WriteCell
from protocols.ledger.state import EconomyState
from tests.ledger.rules.world import World, check_receipt

WRITE = st.tuples(
    st.sampled_from(["alice", "m1", "m2"]),
    st.sampled_from(["alice", "m1"]),
    st.sampled_from(["lock", "config"]),
    st.sampled_from([None, b"", b"one", b"two"]),
    st.sampled_from([None, "absent", "present", "former"]),
    st.sampled_from([0, 0, 1_000, 5_000]),
    st.sampled_from([0, 1, 1_000, 4_999]),
)


@settings(max_examples=40, suppress_health_check=[HealthCheck.too_slow], database=None)
@given(st.lists(WRITE, max_size=25))
def test_they_do_what_a_dictionary_does(steps):
    world = World(n=4, semantics=3)
    keys, state = world.keys, world.state
    world.run(*world.sign_all([("alice", NameWriter(keys["m1"], True))]))
    model, fences = {}, {}
    for name, owner, path, value, expected, lasts_ms, wait_ms in steps:
        at = (keys[owner], path)
        present = model.get(at, (0,))[0]
        wanted = {"absent": 0, "present": present, "former": max(0, present - 1)}.get(expected)
        body = WriteCell(keys[owner], path, value, wanted, lasts_ms)
        facts = world.run(*world.sign_all([(name, body)]), wait_ms=wait_ms)
        for fact in facts:
            if isinstance(fact, CellEnded) and fact.account is None:
                revision, _, _, ends_ms = model.pop((fact.owner, fact.name))
                assert revision == fact.revision
                assert 0 < ends_ms <= state.time_ms
        present = model.get(at, (0,))[0]
        may = (name, owner) in (("alice", "alice"), ("m1", "m1"), ("m1", "alice"))
        is_done = may and wanted in (None, present) and (value is not None or present)
        told = [fact for fact in facts if isinstance(fact, CellWritten | Rejected)]
        if not is_done:
            assert isinstance(told[0], Rejected)
        elif value is None:
            del model[at]
        else:
            (fact,) = told
            is_same = present and model[at][1:3] == (value, keys[name])
            assert (fact.revision == present) == bool(is_same)
            assert fact.revision >= fences.get(at, 0)
            fences[at] = fact.revision
            model[at] = (fact.revision, value, keys[name], fact.ends_ms)
        cells = {
            (c.owner, c.name): (c.revision, c.value, c.holder, c.ends_ms) for c in state.books.cells
        }
        assert cells == model
        for one in ("alice", "m1"):
            held = [value for _, value, holder, _ in model.values() if holder == keys[one]]
            locked = sum(RECORD_DEPOSIT + len(value) for value in held)
            locked += RECORD_DEPOSIT if one == "alice" else 0
            assert state.stake.get(keys[one], "locked") == locked
    copy = EconomyState.load(state.dump(), world.genesis, world.committee, check_receipt)
    assert (list(copy.books.cells), copy.books.cells.writers) == (
        list(state.books.cells),
        state.books.cells.writers,
    )
    assert copy.dump() == state.dump()
