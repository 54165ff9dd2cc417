"""The lease that a requester names for its fuel is the one that agents insist on."""

import pytest

from econode import Error
from econode.client.script_terms import choose_terms
from econode.formats.script import MODULE_START, pack
from node.scripts import python, wasm
from node.scripts.forms import refuse_unpaid


@pytest.mark.parametrize(("kind", "source"), [(python, ""), (wasm, MODULE_START)])
def test_both_sides_agree_on_what_a_lease_buys(kind, source):
    rate = kind.RATE
    for fuel, lease_s in ((None, 0), (rate.included, 0), (rate.included + 1, 16), (rate.most, 100)):
        name, terms = choose_terms(source, fuel, {"budget": 7})
        assert (name, terms["lease_ms"], terms["budget"]) == (kind.NAME, 1_000 * lease_s, 7)
        request = pack(source, fuel=fuel)
        assert refuse_unpaid(kind.TARGET, request, terms["lease_ms"]) is None
        assert bool(refuse_unpaid(kind.TARGET, request, 15_000)) == bool(lease_s)


@pytest.mark.parametrize(
    ("source", "fuel", "where"),
    [(b"print()", 1, "source"), ("", 0, "fuel"), ("", 10**12, "fuel"), ("", 10**11, "lease_ms")],
)
def test_mistakes_are_told_before_anything_is_paid(source, fuel, where):
    with pytest.raises(Error) as raised:
        choose_terms(source, fuel, {"lease_ms": 20_000})
    assert raised.value.where == where
