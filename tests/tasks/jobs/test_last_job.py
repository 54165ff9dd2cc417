"""A command without a job's id means the newest job of the project around its folder."""

from contextlib import closing, nullcontext
from types import SimpleNamespace

import pytest

from econode.exec.folders.history import ProjectHistory
from node.problem import Problem
from node.tasks.jobs.commands import last_job


def test_newer_jobs_of_other_projects_and_tokens_are_passed_over(tmp_path, monkeypatch):
    def list_page(_, cursor):
        digits, following = ("dbc", None) if cursor else ("a", "1")
        jobs = [SimpleNamespace(id=64 * x, foreign=x == "d") for x in digits]
        return SimpleNamespace(jobs=jobs, next=following)

    client = SimpleNamespace(call=list_page)
    monkeypatch.setattr(last_job, "open_client", lambda _: nullcontext(client))
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    for project, digit in (("other", "a"), ("own", "b"), ("own", "c"), ("own", "d")):
        with closing(ProjectHistory(str(tmp_path / project))) as history:
            history.put(f"job {12 * digit}", {b"base": b""})
    (tmp_path / "own/sub").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "own/sub")
    assert last_job.find_last_job(None) == 64 * "b"
    monkeypatch.chdir(tmp_path)
    with pytest.raises(Problem, match="no job of yours"):
        last_job.find_last_job(None)
