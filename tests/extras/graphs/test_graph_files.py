"""What is wrong with a graph's file is said with its line, before anything is sent."""

import pytest

GRAPH = """\
[step.count]
capability = "upper"
files = "texts/*.txt"

[step.total]
script = "total.py"
from = "count"
"""


@pytest.fixture
def job(tmp_path):
    (tmp_path / "texts").mkdir()
    (tmp_path / "texts" / "a.txt").write_text("a")
    (tmp_path / "total.py").write_text("print(1)")
    return tmp_path / "job.toml"


@pytest.mark.parametrize(
    ("old", "new", "detail", "line", "remedy"),
    [
        ("from =", "form =", "unknown key 'form'", 7, "did you mean 'from'?"),
        ('"count"', '"cuont"', "no step 'cuont'", 7, "did you mean 'count'?"),
        ("texts/", "text/", "no file matches 'text/*.txt'", 3, "the pattern is relative to"),
        ("total.py", "sum.py", "cannot read", 6, "paths are relative to the folder"),
        ('"upper"', "“upper”", "not valid TOML", 2, "plain spaces and straight quotation marks"),
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_wrong_file_is_explained(founder, job, old, new, detail, line, remedy, encoding):
    job.write_bytes(GRAPH.replace(old, new, 1).replace("\n", "\r\n").encode(encoding))
    told = founder.run("task", "submit", "--graph", job, "--json")
    assert told.code == 1
    error = told.document["error"]
    assert detail in error["detail"]
    assert f"{job}, line {line}" in error["where"]
    assert remedy in error["remedy"]


def test_options_of_single_tasks_are_refused(founder, job):
    job.write_text(GRAPH)
    told = founder.run("task", "submit", "--graph", job, "--budget", "5")
    assert told.code == 2
    assert "--budget cannot be used with --graph" in told.err
    assert founder.run("task", "submit").code == 2


def test_a_right_file_needs_a_node(founder, job):
    job.write_text(GRAPH)
    told = founder.run("task", "submit", "--graph", job, "--json")
    assert told.document["error"]["title"] == "not running"
