"""A job keeps and shows the notes of its program's last report."""

from types import SimpleNamespace

import msgspec
import pytest

from econode.schemas.jobs import NOTES_MAX, REASON_CHARS_MAX, JobOrder, JobReport
from node.commands.common import show
from node.tasks.jobs.commands import _render_job
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import JobRecord

RUN = "ab" * 16


def _print_job(job, as_json):
    show(job, as_json, lambda: _render_job(job))


@pytest.fixture
def jobs(tmp_path):
    jobs = Jobs(SimpleNamespace(home=SimpleNamespace(path=tmp_path)))
    jobs.begin(b"job", None, JobOrder(RUN, "job"))
    return jobs


def test_notes_are_printed_as_plain_lines_until_the_next_report(jobs, capsys):
    _print_job(jobs.report(JobReport(RUN, notes=("idle", "a\x1b[2J\nb"))), False)
    lines = capsys.readouterr().out.splitlines()
    assert [line.split() for line in lines[-2:]] == [["note", "idle"], ["note", "a?[2J?b"]]
    assert msgspec.to_builtins(jobs.report(JobReport(RUN)))["notes"] == ()


def test_only_json_has_the_whole_peer_id_of_a_note(jobs, capsys):
    peer = "12D3KooWRXqS9NWmAQU9JeqvH4keu2EMrFMEbXNoEbjG2qG5FGui"
    job = jobs.report(JobReport(RUN, notes=(f"{peer} was idle",)))
    _print_job(job, False)
    assert capsys.readouterr().out.endswith(" …2qG5FGui was idle\n")
    _print_job(job, True)
    assert f"{peer} was idle" in capsys.readouterr().out


def test_stored_jobs_fit_releases_with_and_without_notes(jobs):
    jobs.report(JobReport(RUN, notes=("idle",)))
    stored = msgspec.to_builtins(jobs.get_run(RUN).record)
    assert "notes" not in stored["report"]
    assert msgspec.convert(stored, JobRecord).notes == ("idle",)
    del stored["notes"]
    assert msgspec.convert(stored, JobRecord).notes == ()


@pytest.mark.parametrize("notes", [["x"] * (NOTES_MAX + 1), ["x" * (REASON_CHARS_MAX + 1)]])
def test_notes_are_bounded(notes):
    with pytest.raises(msgspec.ValidationError, match="notes"):
        msgspec.convert({"run": RUN, "notes": notes}, JobReport)
