"""Every kind of fact through every reader of facts: what is ordered reaches every node, and a
reader that fails on it would fail in all of them at once."""

import ast
import cProfile
import importlib
import re
from pathlib import Path
from types import CodeType
from unittest.mock import MagicMock

import msgspec
import pytest
from msgspec import UNSET

from crdt import log
from crdt.facts import AuctionBegan, Awarded, BiddingOpened, TaskOpened
from crdt.moves import COMMON, Move
from devnet.history import CommitteeHistory, HistoryEntry
from devnet.invariants import check_all
from devnet.phases import measure_phases
from devnet.sim.aftermath import Aftermath, make_entry
from devnet.sim.market.parties.party import check_receipt
from devnet.sim.market.parties.plan import make_genesis
from node.monitoring.penalties import Penalties
from protocols.genesis import Parameters
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState
from protocols.step import BatchToStore
from tests.crdt.samples import KINDS, make_facts

ROOT = Path(__file__).resolve().parents[2]
ME = b"m" * 32


def make_executed(committee, position, facts):
    entry = make_entry(committee.id, position, log.GENESIS_PREVIOUS, 1_000 + position, facts)
    parts = (committee.id, position, bytes(32), 1_000 + position)
    return BatchToStore(*parts, (), (b"o" * 32,), (), entry, facts)


BEGUN = [make_facts(kind)[1] for kind in (TaskOpened, BiddingOpened, Awarded, AuctionBegan)]
"""What a fact may follow."""


def tie(fact, subject):
    return fact if fact.subject is None else msgspec.structs.replace(fact, **{fact.topic: subject})


def live(samples):
    """What goes wrong in a node's life with each of these facts, behind others about the same."""
    genesis, committee = make_genesis(4, 4, 1, 1, Parameters(), SUPPORTED)
    state = EconomyState(genesis, committee, check_receipt)
    life = Aftermath(committee, state, ME)
    problems, entries = list(life.problems), []
    for position, fact in enumerate(samples, 1):
        facts = tuple(tie(each, position.to_bytes(32)) for each in (*BEGUN, fact))
        problems += life.follow(make_executed(committee, position, facts), state)
        entries.append(HistoryEntry(position, bytes(32), bytes(32), 1_000 + position, (), facts))
    history = CommitteeHistory("node", committee.id, entries)
    check_all([history], set())
    measure_phases(history, {(1).to_bytes(32)})
    return problems


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_a_node_lives_with_every_kind_of_fact(kind):
    assert live(make_facts(kind)) == []


def test_a_node_lives_with_fields_that_are_left_out():
    """An executor's heartbeat names no party, for example."""
    samples = []
    for kind in KINDS:
        left_out = {f.name: f.default for f in msgspec.structs.fields(kind) if f.default is UNSET}
        if left_out:
            samples.append(msgspec.structs.replace(make_facts(kind)[1], **left_out))
    assert len(samples) >= 5
    assert live(samples) == []


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_an_owner_is_told_of_fines_in_words_whatever_the_fact(kind):
    _, committee = make_genesis(4, 4, 1, 1, Parameters(), SUPPORTED)
    place = MagicMock()
    place.node.key.public, place.name = ME, "main"
    penalties, burn = Penalties(place, lambda _: "work"), Move(ME, "locked", COMMON, "burned", 7)
    named = {name: ME for name in ("party", "agent", "offender") if name in kind.__struct_fields__}
    fact = msgspec.structs.replace(make_facts(kind)[1], moves=(burn,), **named)
    penalties.on_executed(make_executed(committee, 1, (fact,)))
    is_penalty = kind.__struct_config__.tag in PENALTIES
    assert [event.burned for event in penalties._events] == [7] * is_penalty


PENALTIES = {"awarded", "unsold", "settled", "auction_ended", "term_ended"}
PENALTIES |= {"outvoted", "slashed", "paused"}
TRIED_ELSEWHERE = {
    "crdt/explain.py:_get_amount": "of an agent with receipts: the simulators' worlds",
    "node/pbft/account.py:find_rejected": "an operation of this node's own",
    "node/pbft/account.py:settle": "an operation of this node's own",
    "node/extras/auctions/bidder.py:_count_won": "an auction that this node won",
    "node/pbft/confirmer.py:is_due": "tests/pbft/test_confirmer.py",
    "node/pbft/confirmer.py:choose_quiet_s": "tests/pbft/test_confirmer.py",
    "node/extras/light/briefing.py:_note_batch": "the market's worlds in extras/light/",
    "node/pbft/driver.py:_on_stored": "the whole driver",
    "node/pbft/driver.py:notify_listeners": "the whole driver",
    "node/pbft/driver.py:on_executed": "a protocol",
    "node/ledger/audit/proven.py:_check_item": "a proof of an item: tasks/test_packs_on_nodes.py",
    "node/ledger/audit/proven.py:is_about_cell": "a cell's proof: extras/cells/",
    "node/ledger/audit/verify_committee.py:_check_accounts": "a ledger with proofs",
    "node/maintenance/rejoin.py:_list_payments": "a stopped node's command: ledger/recovery/",
    "node/monitoring/penalties.py:_read": "this node's own account: the test above",
    "node/monitoring/penalties.py:_describe": "this node's own account: the test above",
    "node/monitoring/overview/tally.py:_categorize": "the own account: monitoring/overview/",
    "node/monitoring/overview/tally.py:_is_fee": "the own account: monitoring/overview/",
    "node/tasks/forecasts/outvoted.py:_is_own_task": "a strike: tasks/forecasts/",
    "node/tasks/forecasts/outvoted.py:_is_paid_by": "a strike: tasks/forecasts/",
    "node/extras/cells/service.py:_find_revision": "an operation of this node's own",
    "node/api/committee_service.py:_describe_entry": "it only calls `describe_fact`",
    "node/services/orders.py:order_fact": "an operation of this node's own",
    "node/services/orders.py:tell_fact": "an operation of this node's own",
    "node/api/node_service.py:_describe": "an operation of this node's own",
    "node/services/task_privacy.py:_record_past": "tasks/files/test_recipients_on_nodes.py",
    "node/services/task_privacy.py:_record": "tasks/files/test_recipients_on_nodes.py",
    "node/services/upgrades.py:_is_about": "an operation of this node's own",
    "node/ledger/audit/proven.py:_check_about": "a proof",
    "node/grants/settler.py:_is_about": "what a token's request has cost",
    "node/grants/settler.py:_sum_paid": "what a token's request has cost",
}
"""Readers of a few kinds that they name, with what only tests of their own have."""


def list_functions(needed):
    """Every function in those files of the product in which the pattern `needed` occurs: its file,
    the class it is in, and itself."""
    for folder in ("crdt", "protocols/extras/anomalies", "protocols/auction", "node", "devnet"):
        pattern = "**/*.py" if folder == "node" else "*.py"
        for path in sorted((ROOT / folder).glob(pattern)):
            text = path.read_text()
            if not re.search(needed, text):
                continue
            tree = ast.parse(text)
            for owner in (each for each in ast.walk(tree) if isinstance(each, ast.ClassDef)):
                for node in owner.body:
                    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                        yield path, owner, node
            for node in tree.body:
                if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                    yield path, None, node


def list_readers():
    """Where functions begin that are given a fact, or a batch with its facts."""
    for path, _, node in list_functions(r"Fact\b|BatchToStore\b"):
        hints = [ast.unparse(each.annotation) for each in node.args.args if each.annotation]
        if any(re.search(r"(?<!type\[)\b(Fact|AnyFact|BatchToStore)\b", hint) for hint in hints):
            first = min([node.lineno, *(each.lineno for each in node.decorator_list)])
            yield str(path), first, f"{path.relative_to(ROOT)}:{node.name}"


def list_listeners():
    """The classes of the node that the driver tells what was executed."""
    for path, owner, node in list_functions("def on_executed"):
        if node.name == "on_executed" and path.is_relative_to(ROOT / "node"):
            module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
            kind = getattr(importlib.import_module(module), owner.name)
            if not getattr(kind, "_is_protocol", False):
                yield kind


def test_every_reader_is_tried():
    """A new one either hears of batches in a node, or belongs into `devnet/sim/aftermath.py`."""
    samples = [make_facts(kind)[1] for kind in KINDS]
    profile = cProfile.Profile()
    with profile:
        assert live(samples) == []
    codes = [entry.code for entry in profile.getstats() if isinstance(entry.code, CodeType)]
    _, committee = make_genesis(4, 4, 1, 1, Parameters(), SUPPORTED)
    executed = make_executed(committee, 1, tuple(samples))
    for kind in list_listeners():
        kind.on_executed(MagicMock(_tasks={}), executed)
        codes.append(kind.on_executed.__code__)
    called = {(code.co_filename, code.co_firstlineno) for code in codes}
    missed = {name for path, line, name in list_readers() if (path, line) not in called}
    assert sorted(missed) == sorted(TRIED_ELSEWHERE)


def test_no_kind_of_fact_is_a_special_case_of_another():
    """`BatchToStore.find` goes by the exact class."""
    assert [(a, b) for a in KINDS for b in KINDS if a is not b and issubclass(a, b)] == []
