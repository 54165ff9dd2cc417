"""A workspace and its project never drift apart in silence. One history also plays on nodes."""

import os
from dataclasses import replace

import pytest

from econode.errors import Error
from econode.exec.folders.receiving.undoing import undo
from econode.exec.folders.reconciling import reconcile
from econode.gateways.mcp_workspaces import Lineage
from tests.exec.trips import shell
from tests.exec.workshop import Workshop
from tests.exec.workspace_oracle import PROJECT, WorkspaceOracle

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
        "econode.exec.folders.workspace_files.reconcile",
        lambda *sides: replace(reconcile(*sides), stale=[]),
        "unseen edit of test_a.py",
    ),
    "an unwritten edit is not named": (
        "node.exec.seller.steps.step_requests.summarize_paths",
        lambda _: (),
        "unseen edit|lost",
    ),
    "a deleted folder takes the workspace's files along": (
        "econode.exec.folders.workspace_files.list_displaced",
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


def test_a_folder_that_cannot_go_whole_keeps_the_workspaces_files(tmp_path, monkeypatch):
    way = Workshop(tmp_path, monkeypatch, "mkdir -p d/fixed; touch d/fixed/a.csv .project-root")
    way.step("echo 1 >d/new.py; chmod 555 d/fixed")
    shell(way.folder, "rm -r d")
    output, text = way.step("cat d/new.py; chmod 755 d/fixed")
    assert (output, "cannot take your edits of d," in text) == ("1\n", True)
    assert "changed on both sides: d/new.py" in way.step("true")[1]


def test_an_edit_in_a_folder_that_stays_is_named_once(tmp_path, monkeypatch):
    way = Workshop(tmp_path, monkeypatch, "mkdir .ci; echo 1 >.ci/a.toml; touch .project-root")
    shell(way.folder, "echo 22 >.ci/a.toml")
    assert [way.step("true")[1] for _ in "12"] == ["staying here: .ci (it is hidden)", ""]


def test_an_undo_names_what_a_file_in_its_folders_place_obstructs(tmp_path, monkeypatch):
    script = "mkdir -p d/e; echo 1 | tee a.csv d/e/a.csv .project-root"
    way = Workshop(tmp_path, monkeypatch, script, is_trusted=True)
    way.step("echo 2 >a.csv; rm d/e/a.csv")
    shell(way.folder, "rm -r d; echo mine >d")
    report = undo(way.trip.project, way.trip.job.id)
    assert report.refused == {b"d/e/a.csv": "a folder above it is a file here"}
    assert [(way.folder / x).read_text() for x in ("a.csv", "d")] == ["1\n", "mine\n"]


def test_deleting_a_file_that_stayed_also_deletes_the_workspaces_own(tmp_path, monkeypatch):
    way = Workshop(
        tmp_path, monkeypatch, """echo 'password = "tr0ub4dor3x"' >a.py; touch .project-root"""
    )
    way.step("echo 1 >a.py")
    shell(way.folder, "rm a.py")
    output, text = way.step("test -e a.py || echo gone")
    assert (output, "changed on both sides: a.py" in text) == ("gone\n", True)


def test_a_replacement_keeps_its_options_and_what_is_left_of_the_budget():
    lineage = Lineage({"budget": 50, "tools": ["git"]}, ["a" * 64])
    assert lineage.plan_replacement({"budget": 50}, 19.5) == {"budget": 30, "tools": ["git"]}
    with pytest.raises(Error, match="has used its budget of 50"):
        lineage.plan_replacement({}, 49.5)
