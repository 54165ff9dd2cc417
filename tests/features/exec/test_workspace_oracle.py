"""A workspace and its project never drift apart in silence. One history also plays on nodes."""

import os
from dataclasses import replace

import pytest

from econode.folders.reconciling import reconcile
from tests.features.exec.workshop import Workshop
from tests.features.exec.workspace_oracle import PROJECT, WorkspaceOracle

STEPS = 8
HISTORIES = int(os.environ.get("ECONODE_TEST_HISTORIES", "100"))
QUICK = 8


def play(tmp_path, monkeypatch, seed):
    with monkeypatch.context() as patch:
        way = Workshop(tmp_path, patch, PROJECT, is_trusted=seed % 4 == 3)
        WorkspaceOracle(way, tmp_path / "cache/replaced", seed).play(STEPS)


@pytest.mark.parametrize(
    "seed", [x if x < QUICK else pytest.param(x, marks=pytest.mark.full) for x in range(HISTORIES)]
)
def test_a_history_hides_nothing(tmp_path, monkeypatch, seed):
    play(tmp_path, monkeypatch, seed)


FAULTS = {
    "a step runs a stale test": (
        "econode.folders.workspace_files.reconcile",
        lambda *sides: replace(reconcile(*sides), stale=[]),
        "unseen edit of test_a.py",
    ),
    "an unwritten edit is not named": (
        "node.features.pooling.exec.seller.steps.step_requests.summarize_paths",
        lambda _: (),
        "unseen edit|lost",
    ),
    "a deleted folder takes the workspace's files along": (
        "econode.folders.workspace_files.list_displaced",
        lambda *_: set(),
        "lost",
    ),
}


@pytest.mark.parametrize("name", FAULTS)
def test_the_oracle_finds_a_planted_fault(tmp_path, monkeypatch, name):
    def play_all():
        for seed in range(100):
            play(tmp_path, monkeypatch, seed)

    target, planted, finding = FAULTS[name]
    monkeypatch.setattr(target, planted)
    with pytest.raises(AssertionError, match=finding):
        play_all()
