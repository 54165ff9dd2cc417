"""An interrupted `task submit --out` keeps what it saved; the same command collects the rest."""

import hashlib

import pytest

from econode.client.caller import ApiCaller
from econode.errors import NoAnswer, Refused
from econode.tasks.feeder import Feeder
from node.tasks.commands.verdicts import SubmissionTerms, make_options
from node.tasks.commands.wait import TaskProgressWatcher


@pytest.fixture
def submit(tmp_path):
    (tmp_path / "in").mkdir()
    for number in range(3):
        (tmp_path / "in" / str(number)).write_text(f"text {number}")
    verb = ("task", "submit", "--capability", "upper", "--budget", "3")
    return (*verb, "--dir", tmp_path / "in", "--out", tmp_path / "out")


def read_results(tmp_path):
    return {path.name: path.read_text() for path in (tmp_path / "out").iterdir()}


def count_tasks(running):
    return len(running.do("task", "list")["tasks"])


def interrupt(running, submit, monkeypatch):
    """Run the command, with Ctrl-C once the first task has ended."""

    def end_early(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(TaskProgressWatcher, "drop", end_early)
        done = running.run(*submit)
    assert (done.code, "same command again" in done.err) == (130, True)


def test_the_same_command_collects_without_paying(running, submit, tmp_path, monkeypatch):
    interrupt(running, submit, monkeypatch)
    assert read_results(tmp_path) == {"0": "TEXT 0"}
    done = running.run(*submit)
    assert (done.code, "resuming 3 of 3" in done.err) == (0, True)
    assert read_results(tmp_path) == {str(n): f"TEXT {n}" for n in range(3)}
    assert count_tasks(running) == 3
    running.do(*submit, "--force")  # it was collected: this is a new batch
    assert count_tasks(running) == 6


def test_changed_and_new_files_are_submitted(running, submit, tmp_path, monkeypatch):
    interrupt(running, submit, monkeypatch)
    (tmp_path / "in" / "0").write_text("changed")
    (tmp_path / "in" / "1a").write_text("new")
    running.fail("unwritable", *submit)  # the result of the former content is in the way
    running.do(*submit, "--force")
    assert read_results(tmp_path) == {"0": "CHANGED", "1": "TEXT 1", "1a": "NEW", "2": "TEXT 2"}
    assert count_tasks(running) == 5


def test_collecting_replaces_no_other_file(running, submit, tmp_path, monkeypatch):
    interrupt(running, submit, monkeypatch)
    (tmp_path / "out" / "0").write_text("edited")
    done = running.run(*submit)
    assert (done.code, "not saved" in done.err) == (1, True)
    assert read_results(tmp_path) == {"0": "edited", "1": "TEXT 1", "2": "TEXT 2"}


def test_other_terms_are_another_batch(running, submit, monkeypatch):
    interrupt(running, submit, monkeypatch)
    running.do(*submit, "--force", "--deadline", "2h")
    assert count_tasks(running) == 6


def test_a_batch_that_waits_for_credits_saves_and_goes_on(running, submit, tmp_path, monkeypatch):
    real, stops = (
        Feeder._open_tasks,
        [KeyboardInterrupt(), Refused(403, "must-wait", "no credits", "", "")],
    )

    def submit_one(client, requests, *terms):
        if len(requests) < 3:
            raise stops.pop()
        return real(client, requests[:1], *terms)

    with monkeypatch.context() as patch:
        patch.setattr(Feeder, "_open_tasks", submit_one)
        done = running.run(*submit)
    assert (done.code, "same command again" in done.err) == (130, True)
    assert read_results(tmp_path) == {"0": "TEXT 0"}
    running.do(*submit)
    assert read_results(tmp_path) == {str(n): f"TEXT {n}" for n in range(3)}
    assert count_tasks(running) == 3


def test_tasks_are_hurried_as_they_open_and_a_refusal_loses_none(
    running, submit, tmp_path, monkeypatch
):
    real, call = Feeder._open_tasks, ApiCaller.ask_json

    def refuse(caller, method, path, *given, **named):
        if path != "/v1/hurry":
            return call(caller, method, path, *given, **named)
        print("hurrying", len(named["body"]["tasks"]))  # the command runs in a fork
        raise Refused(409, "rules-too-old", "it needs an upgrade", "", "")

    monkeypatch.setattr(Feeder, "_open_tasks", lambda x, all_, *y: real(x, all_[:1], *y))
    monkeypatch.setattr(ApiCaller, "ask_json", refuse)
    done = running.run(*submit, "--hurry")
    assert (done.code, done.err.count("no second copy"), done.out.count("hurrying 1")) == (0, 1, 3)
    assert len(read_results(tmp_path)) == 3


def test_tasks_whose_response_was_lost_are_not_paid_again(running, submit, monkeypatch):
    real = Feeder._open_tasks

    async def lose(*given):
        await real(*given)
        raise NoAnswer("it was lost", "", None)

    with monkeypatch.context() as patch:
        patch.setattr(Feeder, "_open_tasks", lose)
        assert "repeat the same command" in running.run(*submit[:-2]).err
    assert len(running.do(*submit[:-2])["tasks"]) == count_tasks(running) == 3


def test_the_note_of_an_earlier_release_is_resumed(running, submit, tmp_path, monkeypatch):
    interrupt(running, submit, monkeypatch)
    (note,), file = (running.home / "batches").iterdir(), (tmp_path / "in" / "1").resolve()
    digest = hashlib.sha256(b"text 1").hexdigest()
    (task,) = (x["id"] for x in running.do("task", "list")["tasks"] if x["input"] == digest)
    mark = hashlib.sha256(b"text 1\0%b\0" % bytes(file) + b"0").hexdigest()
    note.rename(note.with_suffix("." + "0" * 32)).write_text(f"cut 0 3 each\n\n{mark} {task}\n")
    assert "resuming 1 of 3" in running.run(*submit, "--force").err
    assert (read_results(tmp_path)["1"], count_tasks(running)) == ("TEXT 1", 5)


def test_a_batchs_key_is_that_of_earlier_releases():
    terms = SubmissionTerms("wörds", 5, None, make_options({"lease": "1s"}, votes="3-5"), None)
    assert hashlib.sha256(ascii(terms).encode()).hexdigest().startswith("fe1bf8fc63c5a43d")
