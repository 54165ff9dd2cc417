"""An interrupted `task submit --out` keeps what it saved; the same command collects the rest."""

import pytest

from econode.batches import MUST_WAIT
from node.client.client import NodeClient
from node.features.tasks.routes import HURRY
from node.problem import Problem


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
    events = NodeClient.events

    def end_early(client, start):
        for entry in events(client, start):
            yield entry
            if any(fact["kind"] == "task_ended" for fact in entry.facts):
                raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(NodeClient, "events", end_early)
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
    real, stops = NodeClient.submit_tasks, [KeyboardInterrupt(), Problem(MUST_WAIT, "no credits")]

    def submit_one(client, requests, *terms):
        if len(requests) < 3:
            raise stops.pop()
        return real(client, requests[:1], *terms)

    with monkeypatch.context() as patch:
        patch.setattr(NodeClient, "submit_tasks", submit_one)
        patch.setattr("node.features.tasks.commands.inputs.WAIT_S", 0)
        done = running.run(*submit)
    assert (done.code, "same command again" in done.err) == (130, True)
    assert read_results(tmp_path) == {"0": "TEXT 0"}
    running.do(*submit)
    assert read_results(tmp_path) == {str(n): f"TEXT {n}" for n in range(3)}
    assert count_tasks(running) == 3


def test_tasks_are_hurried_as_they_open_and_a_refusal_loses_none(
    running, submit, tmp_path, monkeypatch
):
    real, call = NodeClient.submit_tasks, NodeClient.call

    def refuse(client, route, *given, **named):
        if route is not HURRY:
            return call(client, route, *given, **named)
        print("hurrying", len(given[0].tasks))  # the command runs in a fork
        raise Problem("rules-too-old", "it needs an upgrade")

    monkeypatch.setattr(NodeClient, "submit_tasks", lambda x, all_, *y: real(x, all_[:1], *y))
    monkeypatch.setattr(NodeClient, "call", refuse)
    done = running.run(*submit, "--hurry")
    assert (done.code, done.err.count("no second copy"), done.out.count("hurrying 1")) == (0, 1, 3)
    assert len(read_results(tmp_path)) == 3
