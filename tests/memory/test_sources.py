"""Which tasks make a note proven. The certificates are taken as checked here."""

import hashlib
from types import SimpleNamespace

import pytest

from crdt.facts import TaskEnded, TaskOpened, TaskTerms
from node.memory import sources
from protocols.memory.notes import Note, TaskProof

TASK = bytes(32)


@pytest.mark.parametrize(
    ("terms", "is_proven"),
    [
        ({}, True),
        ({"verification": "judged"}, True),
        ({"checks": "all_within_tolerance"}, True),
        ({"verification": "accepted"}, False),
        ({"verification": "votes"}, False),
        ({"audit_ppm": 999_999}, False),
        ({"checks": "spot"}, False),
        ({"checks": "spot_by_workers"}, False),
        ({"checks": "spot_within_tolerance"}, False),
    ],
    ids=str,
)
def test_a_result_is_proven_only_if_drawn_verifiers_checked_all(monkeypatch, terms, is_proven):
    terms = TaskTerms(**terms)
    given = dict.fromkeys(("task", "requester", "capability", "input"), TASK)
    given |= dict.fromkeys(("input_bytes", "budget", "deadline_ms"), 1)
    facts = (
        TaskOpened(**given, verification=terms.verification, terms=terms),
        TaskEnded(task=TASK, outcome="settled", output=hashlib.sha256(b"7").digest()),
    )
    result = SimpleNamespace(about="result", id=TASK.hex(), proof="", item=None)
    monkeypatch.setattr(sources, "make_anchor", lambda _: SimpleNamespace(time_ms=0))
    monkeypatch.setattr(sources, "check_document", lambda *_: result)
    monkeypatch.setattr(sources, "decode_bundle", bytes)
    monkeypatch.setattr(sources, "verify_bundle", lambda *_: SimpleNamespace(facts=facts))
    node = SimpleNamespace(home=SimpleNamespace(ledger_path=None), genesis=None)
    citation = sources.Sources(node).verify_citation(
        Note(bytes(16), 0, "7", proof=TaskProof(b"", b""))
    )
    assert (citation.task.id, citation.is_proven) == (TASK.hex(), is_proven)
