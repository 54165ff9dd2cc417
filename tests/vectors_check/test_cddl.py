"""The normative schema: current, whole, and of one mind with the program about every vector."""

import importlib
import logging
import pkgutil
import re
from functools import cache
from pathlib import Path
from typing import get_args

import msgspec
import pytest
from cddl_verifier import Validator

from crdt.facts import AnyFact
from devnet.vectors.cddl import TARGET, generate, list_rules
from devnet.vectors.traces.trace_form import BatchStep
from devnet.vectors.verify import read_folder, read_traces
from identity import cbor, envelope
from protocols.messages import FRAME_BYTES_MAX
from protocols.router import AnyHop
from tests.docs.wire import DOCUMENTS, ROOT, list_structs

FOLDER = Path(__file__).resolve().parent.parent / "vectors"
ENVELOPES = (
    "statement",
    "operation",
    "peer_head",
    "space_entry",
    "address_record",
    "machine_record",
)
MEANING = {"NotAMember", "Replay"}
"""Flags of vectors that the program refuses in its schema layer for another reason than the form
of the content: it looks at place and membership there."""
PURE_PACKAGES = ("identity", "crdt", "protocols")
OUTSIDE_THE_SCHEMA = {
    "contents of cells, blobs and items, which committees and logs hash as plain bytes": (
        "protocols.extras.actors.",
        "protocols.agents.",
        "protocols.extras.ask.",
        "protocols.models.model_list.",
        "protocols.extras.graphs.",
        "protocols.ledger.growth.",
        "protocols.memory.documents",
        "protocols.tasks.wishes.",
    ),
    "JSON of models' servers": ("protocols.calls.metering.", "protocols.calls.message_lines."),
    "MessagePack, which is never signed": ("protocols.exec.",),
    "kept by one node, never sent": (
        "protocols.calls.accounts.CallAccount",
        "crdt.auctions.AuctionRow",
        "crdt.heads.Voters",
        "crdt.tasks.TaskRow",
        "identity.schema._Shape",
        "protocols.ledger.proofs.light.Anchor",
        "protocols.pbft.slot.PreparedRow",
        "protocols.pbft.view_change.ViewRow",
        "protocols.agents.ranking.records.",
        "protocols.step.Step",
    ),
}
"""By the reason: how the names of structs begin that need no rule."""


@pytest.fixture(scope="module")
def schema():
    """The checker. It locates and logs each alternative of a choice that does not fit, which would
    take a third of its time."""
    validator = Validator(TARGET)
    validator._parser.rule_location = cache(validator._parser.rule_location)
    logger = logging.getLogger("cddl_verifier")
    logger.setLevel(logging.CRITICAL)
    yield validator
    logger.setLevel(logging.NOTSET)


@pytest.fixture(scope="module")
def files():
    return list(read_folder(FOLDER))


def test_it_is_what_the_program_says():
    assert TARGET.read_text(encoding="utf-8") == generate()


def test_every_struct_of_the_wire_has_a_rule():
    text = generate()
    missing = [name for name in list_structs() if f"\n{name} = " not in text]
    assert missing == []


def list_pure_structs():
    for package in PURE_PACKAGES:
        for found in pkgutil.walk_packages([str(ROOT / package)], f"{package}."):
            for kind in vars(importlib.import_module(found.name)).values():
                is_struct = isinstance(kind, type) and issubclass(kind, msgspec.Struct)
                if is_struct and kind.__module__ == found.name and not kind.__subclasses__():
                    yield kind


def test_every_struct_that_may_be_hashed_has_a_rule():
    ruled = {info.cls for info in list_rules().values()}
    names = {f"{k.__module__}.{k.__name__}" for k in list_pure_structs() if k not in ruled}
    exempt = tuple(start for starts in OUTSIDE_THE_SCHEMA.values() for start in starts)
    assert sorted(name for name in names if not name.startswith(exempt)) == []
    assert [start for start in exempt if not any(n.startswith(start) for n in names)] == []


def test_every_label_of_hashed_bytes_is_in_the_pages():
    """What is hashed without being a struct begins with a label, such as "econode/state"."""
    sources = (path for package in PURE_PACKAGES for path in (ROOT / package).rglob("*.py"))
    labels = {x for path in sources for x in re.findall(r'"(econode/[\w/-]+)"', path.read_text())}
    pages = "".join(path.read_text(encoding="utf-8") for path in (*DOCUMENTS, TARGET))
    assert len(labels) > 20
    assert sorted(labels - set(re.findall(r"econode/[\w/-]+", pages))) == []


@pytest.mark.parametrize(
    "check",
    [
        pytest.param("operation", marks=pytest.mark.full),  # the checker takes minutes for these
        *(check for check in ENVELOPES if check != "operation"),
        *(
            "hop",
            "file_message",
            "call_message",
            "space_message",
            "machine_message",
            "fact",
            "item",
        ),
    ],
)
def test_it_judges_every_vector_like_the_program(schema, files, check):
    seen = 0
    for file in files:
        if file.check != check or not file.setting.rule:
            continue
        for test in file.tests:
            if test.layer not in (None, "schema") or test.input is None:
                continue
            data = bytes.fromhex(test.input.hex or test.data)
            is_good = test.layer is None or bool(MEANING & set(test.flags))
            result = schema.validate(data, file.setting.rule, require_deterministic=True)
            assert bool(result) == is_good, (test.id, test.comment, result.errors)
            seen += 1
    assert seen


def test_every_operation_and_fact_of_the_traces_is_of_it(schema):
    """Tasks, general auctions, deliveries, members, further committees: what a devnet's job has
    not, whole stories have. (`test_live_traffic.py` has the job.)"""
    operations: set[str] = set()
    facts: set[str] = set()
    rules = {str(kind.__struct_config__.tag): kind.__name__ for kind in get_args(AnyFact)}
    for trace in read_traces(FOLDER):
        for step in getattr(trace, "steps", ()):
            if not isinstance(step, BatchStep) or step.refused:
                continue
            for data in map(bytes.fromhex, step.operations):
                statement = envelope.parse(data, size_max=FRAME_BYTES_MAX)
                assert schema.validate(data, "statement", require_deterministic=True)
                result = schema.validate(statement.payload, "Operation", require_deterministic=True)
                assert result, result.errors
                operations.add(cbor.decode(statement.payload, size_max=len(data))["body"]["type"])
            entry = cbor.decode(bytes.fromhex(step.entry), size_max=FRAME_BYTES_MAX)
            for item in entry["items"]:
                kind = cbor.decode(item, size_max=len(item))["kind"]
                assert schema.validate(item, rules[kind], require_deterministic=True), kind
                facts.add(kind)
    assert operations >= {
        "open_auction",
        "reveal_auction_bid",
        "deliver",
        "open_tasks",
        "inventory",
    }
    assert facts >= {"auction_ended", "delivery_ended", "settled", "slashed", "epoch_began"}


def test_the_states_of_the_vectors_are_of_it(schema, files):
    states = {}
    for file in files:
        for test in file.tests if file.check == "step" else ():
            case = cbor.decode(bytes.fromhex(test.data), size_max=FRAME_BYTES_MAX)
            data = case.get("state_after", case["state"])
            state = cbor.decode(data, size_max=len(data))
            states[frozenset(key for key, value in state.items() if value)] = (test.id, data)
            for profile in state["tables"][2] if "tables" in state else ():
                assert schema.validate(profile, "Profile", require_deterministic=True), test.id
    for name, data in states.values():
        result = schema.validate(data, "State", require_deterministic=True)
        assert result, (name, result.errors)
    filled = set().union(*states)
    assert filled >= {"tasks", "pacings", "auctions", "cells", "polls", "tabs", "borders", "roll"}


def test_it_knows_no_other_kind(schema):
    body = {"type": "no_such_operation", "to": bytes(32), "amount": 1}
    assert not schema.validate(cbor.encode({"nonce": 1, "body": body}), "Operation")
    hop = cbor.encode({"type": "no_such_message", "committee": bytes(16)})
    assert not any(schema.validate(hop, kind.__name__) for kind in get_args(AnyHop))


@pytest.mark.parametrize("check", ENVELOPES)
def test_it_knows_the_form_of_envelopes(schema, files, check):
    for test in (test for file in files if file.check == check for test in file.tests):
        data = bytes.fromhex(test.data)
        result = schema.validate(data, "statement", require_deterministic=True)
        if test.verdict == "valid":
            assert result, (test.id, result.errors)
        elif test.flags[0] in ("OtherHeader", "WrongAlgorithm", "DetachedPayload", "OtherForm"):
            assert not result, test.id


@pytest.mark.parametrize(
    ("check", "rule"),
    [
        ("certificate", "certificate"),
        ("fork", "fork-proof"),
        ("light", "light-proof"),
        ("state_proof", "state-proof"),
        ("auction_result", "auction-result"),
        ("view_change", "statement"),
    ],
)
def test_it_knows_the_form_of_proofs(schema, files, check, rule):
    for file in files:
        for test in file.tests:
            if file.check == check and test.verdict == "valid":
                assert schema.validate(bytes.fromhex(test.data), rule), test.id
