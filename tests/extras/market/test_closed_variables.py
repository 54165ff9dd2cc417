"""The value of a closed variable, while the ledger is behind the state or has a gap."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from crdt.facts import VariableClosed, VariableOpened, encode_fact
from crdt.facts.market import VariableTerms
from identity.keys import PrivateKey
from node.extras.market.variables import VariableService
from node.ledger.rows import get_kind
from node.problem import Problem

TIMES = {"term_ms": 15_000, "bid_ms": 8_000, "reveal_ms": 5_000}
CREDITS = {"pool": 1_000, "reserve": 1, "cap": 100, "deposit": 100}
TERMS = VariableTerms(name="rate", low=1, high=5, step=1, initial=1, rounds=1, **TIMES, **CREDITS)
OPENED = VariableOpened(variable=bytes(32), sponsor=PrivateKey(bytes(32)).public, terms=TERMS)


class LateLedger:
    def __init__(self, *queued):
        self.written, self.queued = [OPENED], queued

    async def flush(self):
        self.written = [OPENED, *self.queued]

    async def read_facts(self, _, kind, **__):
        return [SimpleNamespace(data=encode_fact(f)) for f in self.written if get_kind(f) == kind]


async def show(ledger):
    place = Mock(**{"node.ledger": ledger, "chain.state.variables": list})
    return (await VariableService(place, None).show("rate")).summary.value


async def test_the_last_value_is_shown_from_the_moment_of_closing():
    assert await show(LateLedger(VariableClosed(variable=OPENED.variable, value=4))) == "4"


async def test_a_value_that_was_never_seen_is_not_guessed():
    with pytest.raises(Problem, match="while this node was offline"):
        await show(LateLedger())
