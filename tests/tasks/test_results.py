"""What `task submit --wait` shows of results, and what --out saves where."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from identity import cbor
from node.client.client import NodeClient
from node.problem import Problem
from node.tasks.commands.outcomes import list_reasons, render_text
from node.tasks.commands.phases import Phases
from node.tasks.commands.plan import _describe_total, _describe_verifiers
from node.text.outputs import OutputFolder
from protocols.tasks.leases import DURATION_MS

SUBMIT = ("task", "submit", "--capability", "upper", "--budget", "3")


@pytest.fixture
def job(tmp_path):
    folder = tmp_path / "job"
    (folder / "below").mkdir(parents=True)
    (folder / "a.txt").write_bytes(b"one\x1b[2J\ntwo")
    (folder / "below" / "b.txt").write_bytes(b"\xff\0")
    return folder


def test_the_result_of_one_task_is_shown_beside_the_table(running, job):
    done = running.run(*SUBMIT, "--input", job / "a.txt", "--wait")
    head, _ = done.out.splitlines()
    assert head.split() == ["task", "input", "state", "grade", "price", "executor"]
    assert done.err == "ONE\\x1b[2J\nTWO\n"
    done = running.run(*SUBMIT, "--input", job / "below" / "b.txt", "--wait")
    name = done.out.splitlines()[1].split()[0]
    assert "2 bytes" in done.err
    assert f"econode task result --home {running.home} {name} --out FILE" in done.err


def test_results_are_saved_under_the_names_of_their_inputs(running, job, tmp_path):
    out = tmp_path / "out"
    saved = running.do(*SUBMIT, "--dir", job, "--out", out)["tasks"]
    assert [task["saved"] for task in saved] == [f"{out}/a.txt", f"{out}/below/b.txt"]
    assert (out / "a.txt").read_bytes() == b"ONE\x1b[2J\nTWO"
    assert (out / "below" / "b.txt").read_bytes() == b"\xff\0"
    count = len(running.do("task", "list")["tasks"])
    error = running.fail("unwritable", *SUBMIT, "--dir", job, "--out", out)
    assert "nothing was submitted" in error["remedy"]
    twice = ("--input", job / "a.txt", "--dir", job, "--out", tmp_path / "new")
    running.fail("same-name", *SUBMIT, *twice)
    assert len(running.do("task", "list")["tasks"]) == count
    told = running.run(*SUBMIT, "--dir", job, "--out", out, "--force")
    assert f"saved: {out}/a.txt" in told.err


def test_a_result_that_cannot_be_saved_is_told_and_the_others_are(
    running, job, tmp_path, monkeypatch
):
    fetch = NodeClient.result

    def refuse_one(client, task):
        data = fetch(client, task)
        if data.startswith(b"ONE"):
            raise Problem("result-unavailable", "no holder delivered it")
        return data

    monkeypatch.setattr(NodeClient, "result", refuse_one)
    done = running.run(*SUBMIT, "--dir", job, "--out", tmp_path / "out")
    assert done.code == 1
    assert "not saved: a.txt: no holder delivered it" in done.err
    assert (tmp_path / "out" / "below" / "b.txt").exists()


def test_nothing_is_written_outside_of_the_folder_or_onto_what_is_no_file(tmp_path):
    out, elsewhere = tmp_path / "out", tmp_path / "elsewhere"
    out.mkdir()
    elsewhere.mkdir()
    (elsewhere / "kept").write_text("kept")
    (out / "away").symlink_to(elsewhere)
    (out / "link").symlink_to(elsewhere / "kept")
    (out / "hard").hardlink_to(elsewhere / "kept")
    (out / "file").touch()
    os.mkfifo(out / "pipe")
    folder = OutputFolder(out, replaces=True)
    for name in ("away/kept", "away/new", "../new", elsewhere / "new", "link", "hard", "pipe"):
        with pytest.raises(Problem):
            folder.write(Path(name), b"new")
    with pytest.raises(Problem, match="not a writable folder"):
        folder.write(Path("file/below"), b"new")
    assert [path.name for path in elsewhere.iterdir()] == ["kept"]
    assert (elsewhere / "kept").read_text() == "kept"
    assert folder.write(Path("file"), b"new").read_bytes() == b"new"


def test_phases_follow_the_log():
    phases = Phases(["a", "b"])
    assert phases.describe() == "2 opened"
    for task, winner in (("a", "x"), ("b", "y"), ("c", "z")):
        phases.apply({"kind": "awarded", "task": task, "winner": winner})
    assert phases.describe() == "2 working on 2 nodes"
    phases.apply({"kind": "output_held", "task": "a", "deadline_ms": None})
    assert phases.describe() == "1 verifying, 1 working on 1 node"
    assert phases.apply({"kind": "task_ended", "task": "b", "outcome": "failed"}) == "failed"
    assert phases.describe() == "verifying"
    assert phases.apply({"kind": "output_held", "task": "a", "deadline_ms": 5}) == "delivered"
    assert phases.describe() == ""


def test_what_is_text():
    assert render_text("ü\r\n\tx\n".encode()) == ["ü", "        x"]
    assert render_text("aü".encode()[:-1], is_cut=True) == ["a"]
    assert render_text("aü".encode()[:-1]) is None
    assert render_text(cbor.encode({"a": b"\xff"})) is None


@pytest.mark.parametrize("verb", ["submit", "plan"])
def test_the_help_names_the_default_deadline(person, verb):
    assert DURATION_MS == 7 * 24 * 3_600_000
    assert "[a week;" in " ".join(person.run("task", verb, "--help").out.split())


def test_failures_are_grouped_by_cause_and_name_their_files():
    reasons = [f"KeyError (a.py:8) (agent 12D3Koo{n}); correct it" for n in range(5)]
    reasons += [f"timeout (agent 12D3Koo{n}; no details); split it" for n in range(2)]
    tasks = [SimpleNamespace(state="failed", reason=reason) for reason in reasons]
    tasks.append(SimpleNamespace(state="settled", reason=""))
    files = list(map(Path, "abcdefgh"))
    assert list_reasons(tasks, files) == [
        "5 of 8 failed (a, b, c and 2 more): KeyError (a.py:8); correct it",
        "2 of 8 failed (f, g): timeout (no details); split it",
    ]
    assert list_reasons(tasks[:1], files[:1]) == reasons[:1]


def test_a_plan_counts_the_verifiers_that_are_paid():
    plan = SimpleNamespace(kind="vickrey", count=300, price=10, check_fee=11, fees=5, checks="all")
    plan.verifiers_min, plan.verifiers_max, plan.verifiers_eligible = 1, 1, 3
    assert _describe_total(plan).startswith("6305 credits")
    assert _describe_verifiers(plan) == "1 paid for each result, of 3 eligible"
    plan.verifiers_max = 2
    assert _describe_total(plan).startswith("6305 to 9605 credits")
    assert _describe_verifiers(plan).endswith("; 2 if the executor is not a member")


def test_progress_is_printed_now_and_then_without_a_terminal(running, job, monkeypatch):
    assert "progress:" not in running.run(*SUBMIT, "--dir", job, "--wait").err
    monkeypatch.setattr("node.tasks.commands.wait.LINE_S", 0)
    done = running.run(*SUBMIT, "--dir", job, "--wait")
    assert "progress: 1 of 2; submitting\n" in running.run(*SUBMIT, "--dir", job).err
    assert "progress: 1 of 2; opened\n" in done.err
    assert done.err.count("progress: 2 of 2\n") >= 1
    assert "progress:" not in done.out
