"""`econode run` loses no file, replaces none unasked, and says what goes on after Ctrl-C."""

from types import SimpleNamespace

import pytest

from econode.formats.script import ScriptResult
from econode.work import read_questions
from node.problem import Problem
from node.tasks.commands import run
from node.tasks.commands.inputs import read_file

TASK = "3f9a" * 16


def test_two_files_of_one_name_are_refused(tmp_path):
    paths = [tmp_path / folder / "sales.csv" for folder in ("north", "south")]
    for path in paths:
        path.parent.mkdir()
        path.write_text("print(1)")
    with pytest.raises(Problem, match="would both arrive as"):
        run.run(paths[0], files=paths, home=tmp_path)


def test_results_replace_files_only_when_asked_and_are_never_lost(tmp_path):
    (tmp_path / "a").write_text("mine")
    done = ScriptResult(0, b"", "", {"b": b"2", "a": b"1"}, 0, TASK, 1)
    with pytest.raises(Problem, match="already exists"):
        run._save(done.files, "task-1", tmp_path, force=False)
    (aside,) = tmp_path.glob("task-*")
    assert [(aside / name).read_text() for name in "ab"] == ["1", "2"]
    assert ((tmp_path / "a").read_text(), (tmp_path / "b").exists()) == ("mine", False)
    run._save(done.files, "task-1", tmp_path, force=True)
    assert (tmp_path / "a").read_text() == "1"


@pytest.mark.parametrize(
    ("during", "said"), [("submit", "task list"), ("wait", f"task {TASK[:12]} keeps running")]
)
def test_ctrl_c_says_what_goes_on(capsys, during, said):
    def interrupt(*_):
        raise KeyboardInterrupt

    node = SimpleNamespace(**{"submit": lambda *_: TASK, during: interrupt})
    with pytest.raises(KeyboardInterrupt):
        run._submit_and_wait(node, "python", b"", {})
    assert said in capsys.readouterr().err


def test_questions_read_the_same_however_they_were_saved(tmp_path):
    (path := tmp_path / "letters").write_bytes("a\r\nb".encode("utf-16"))
    assert (read_file(path, 2), read_questions(path)) == (b"a\nb", b"a\nb")
    assert read_file(path) == path.read_bytes()
