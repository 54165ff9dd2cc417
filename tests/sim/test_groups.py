"""Simulated lives of groups: seats and credits need consent, and ordering works more often."""

import json

import pytest

from crdt.own_log import OwnLog
from devnet.sim.groups import life
from node.cli import run
from protocols.ledger.members import votes
from protocols.membership import seating, uptime

GROWN, REPLACED = 100, 103
"""Seeds in which the committee grows, and a lost key is replaced."""


@pytest.mark.parametrize(
    "lives", [20, pytest.param(1_000, marks=[pytest.mark.full, pytest.mark.timeout(1_800)])]
)
def test_groups_outgrow_their_founders(lives, capfd):
    assert run(["sim", "groups", "--lives", str(lives), "--start", str(GROWN), "--json"]) == 0
    report = json.loads(capfd.readouterr().out)
    overall = report["availability"][0]
    assert overall["ordering_percent"] > overall["founder_alone_percent"]
    assert all(report[x] for x in ("replaced_keys", "sleeps", "paid_tasks", "successors"))


def test_the_referee_notices_a_replacement_without_its_week(monkeypatch):
    monkeypatch.setattr(votes, "VETO_MS", 0)
    assert "a key was replaced before its week was over" in life.live(REPLACED).violations


def test_the_referee_notices_a_seated_laptop(monkeypatch):
    for module in (uptime, seating):
        monkeypatch.setattr(module, "STEADY_MS", 3_600_000)
    found = (text for seed in range(20) for text in life.live(seed).violations)
    assert "a laptop got a seat by itself" in found


def test_version_7_punishes_the_same_accidents(monkeypatch):
    monkeypatch.setattr(life, "SUPPORTED", 7)
    assert {text for seed in range(12) for text in life.live(seed).violations} == {
        "a machine was fined for another's absence",
        "a seller lost its task by another's absence",
        "a wrong year stayed in the ledger",
    }


def test_an_old_snapshot_silences_a_machine_that_begins_no_new_log(monkeypatch):
    monkeypatch.setattr(OwnLog, "may_renew", lambda *_: False)
    assert any("a machine was silenced" in life.live(seed).violations for seed in range(12))
