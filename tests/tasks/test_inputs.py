"""Which files become tasks, and what is said when a part of them did not."""

import os
from types import SimpleNamespace

import pytest

from econode.tasks.feeder import Feeder
from node.problem import Problem
from node.schemas.tasks import Task
from node.tasks.commands.inputs import find_files
from node.tasks.commands.prices import tell_unwanted
from node.text.shell import remember_command


@pytest.fixture
def folder(tmp_path):
    """Seventy files: more than one operation takes."""
    job = tmp_path / "the job"
    job.mkdir()
    for number in range(70):
        (job / f"{number:02}.txt").write_text(f"text {number}")
    return job


def refuse_after(monkeypatch, error, parts=1):
    """Have the node refuse what comes after the first parts."""
    submit, sent = Feeder._open_tasks, []

    def submit_some(client, *arguments):
        if len(sent) == parts:
            raise error
        sent.append(arguments)
        return submit(client, *arguments)

    monkeypatch.setattr(Feeder, "_open_tasks", submit_some)


def test_what_went_through_is_told_with_the_command_for_the_rest(running, folder, monkeypatch):
    submit = ("task", "submit", "--capability", "upper", "--budget", "3", "--dir", folder)
    with monkeypatch.context() as patch:
        refuse_after(patch, Problem("too-many-tasks", "too many", remedy="wait"))
        told = running.run(*submit, "--json")
        patch.undo()
    document = told.document
    assert (told.code, len(document["tasks"])) == (1, 64)
    assert document["error"]["detail"].startswith("64 of 70 tasks were submitted")
    assert "same command again" in document["error"]["remedy"]
    assert len(running.do(*submit)["tasks"]) == 70
    assert len(running.do("task", "list")["tasks"]) == 70
    assert len(running.do(*submit, "--skip", "64")["tasks"]) == 6


def test_people_see_the_ids_of_what_was_paid_for(running, folder, monkeypatch):
    refuse_after(monkeypatch, Problem("too-many-tasks", "too many", remedy="wait"))
    told = running.run("task", "submit", "--capability", "upper", "--dir", folder)
    assert len([line for line in told.out.splitlines() if ".txt" in line]) == 64
    assert "same command again" in told.err


def test_an_interrupted_submission_tells_what_went_through(running, folder, monkeypatch):
    refuse_after(monkeypatch, KeyboardInterrupt())
    told = running.run("task", "submit", "--capability", "upper", "--dir", folder)
    assert told.code == 130
    assert "63.txt" in told.out
    assert "same command again" in told.err


def test_who_stops_waiting_keeps_the_ids(running, folder, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr("econode.tasks.follower.TaskFollower.next", interrupt)
    verb = ("task", "submit", "--capability", "upper", "--dir", folder, "--wait")
    done = running.run(*verb)
    assert done.code == 130
    assert done.out.startswith("task ")
    assert "econode task list" in done.err
    assert running.run(*verb, "--json").document["tasks"]


def test_a_folder_that_cannot_be_read_is_no_empty_one(tmp_path, monkeypatch):
    (tmp_path / "shut").mkdir()
    (tmp_path / "file").touch()
    scan = os.scandir

    def refuse(path):
        if str(path).endswith("shut"):
            raise PermissionError(13, "Permission denied", str(path))
        return scan(path)

    monkeypatch.setattr(os, "scandir", refuse)
    with pytest.raises(Problem) as told:
        find_files([], tmp_path, 0, False)
    assert told.value.where == str(tmp_path / "shut")


def test_what_is_no_file_is_named(tmp_path, capsys):
    (tmp_path / "file").touch()
    (tmp_path / "broken").symlink_to("nowhere")
    (tmp_path / "linked").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "pipe")
    assert find_files([], tmp_path, 0, False) == [tmp_path / "file"]
    said = capsys.readouterr().err
    assert all(name in said for name in ("broken", "linked", "pipe"))


def test_a_name_that_is_no_text_is_a_name(running, tmp_path):
    file = os.fsencode(tmp_path) + b"/\xff.txt"
    with open(file, "wb") as opened:
        opened.write(b"text")
    submit = ("task", "submit", "--capability", "upper", "--input", os.fsdecode(file))
    shown = running.run(*submit)
    assert shown.code == 0, shown.err
    assert os.fsencode(running.do(*submit)["tasks"][0]["input"]) == file
    for verb in (["task", "list", "--state", "\udcff"], ["auction", "show", "\udcff"]):
        assert "UTF-8" in running.fail("usage", *verb, code=2)["detail"]


class Prices:
    """A client of a node that knows what a capability costs."""

    def __init__(self, base):
        def plan_tasks(capability, count, input_bytes):
            return SimpleNamespace(price=base + input_bytes)

        self.auctions = SimpleNamespace(plan_tasks=plan_tasks)


def make_task(**changes):
    known = {"id": "ab", "state": "failed", "capability": "upper", "requester": "", "budget": 5}
    return Task(**{**known, "round": 4, "opened_ms": 0, **changes})


def test_a_budget_below_all_prices_is_said_with_the_command_that_helps(capsys):
    remember_command(["task", "submit", "--budget", "5", "--input", "a file"])
    tasks = [make_task(), make_task(input_bytes=2, reason="no bid that counts: agents ask 12")]
    tell_unwanted(Prices(10), tasks, False)
    said = capsys.readouterr().err
    assert "econode task submit --input 'a file' --budget 12" in said


def test_work_that_failed_is_not_blamed_on_the_budget(capsys):
    done = [make_task(reason="crashed"), make_task(executor="12D"), make_task(state="settled")]
    tell_unwanted(Prices(12), done, False)
    assert capsys.readouterr().err == ""
