"""Each failure of a task has a code, and nothing else depends on its text."""

import ast
import inspect
from pathlib import Path

import pytest
from msgspec.structs import replace

from crdt import tasks
from econode.errors import Refused
from econode.formats import failure_codes
from econode.formats.failure_codes import OTHER, choose_code, is_task_ended_refusal, read_code
from node.schemas.refusals import explain_reason

ROW = tasks.TaskRow(**dict.fromkeys(tasks.TaskRow.__struct_fields__))
TEXTS = {
    name: value
    for name, value in vars(tasks).items()
    if name.isupper() and isinstance(value, str) and " " in value
}


def find_code(reason):
    return tasks.find_failure_code(replace(ROW, reason=reason))


@pytest.mark.parametrize("name", TEXTS)
def test_each_text_has_a_code_without_the_table_of_earlier_releases(name, monkeypatch):
    monkeypatch.setattr(failure_codes, "_FORMER_TEXTS", {})
    assert find_code(TEXTS[name]) not in ("", OTHER), f"enter {name} in _CODES of crdt/tasks.py"


def test_the_fold_writes_no_text_but_the_named_ones():
    tree = ast.parse(inspect.getsource(tasks))
    functions = [each for each in tree.body if isinstance(each, ast.FunctionDef)]
    nodes = [node for each in functions for node in ast.walk(each)]
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = [x.value for x in nodes if isinstance(x, ast.Constant) and x not in docstrings]
    texts = [each for each in constants if isinstance(each, str) and " " in each]
    assert not texts, "give each text a name, and a code in _CODES"


@pytest.mark.parametrize(
    ("reason", "code"),
    [
        ("", ""),
        ("the input was rejected: KeyError: 'unreachable' (agent 12D3); correct", "input-rejected"),
        ("no bid that counts: the lowest ask is 9, and the budget is 2", "no-bid"),
        ("the executor gave no result in time (agent 12D3); submit it again", "seller-silent"),
        ("the executor's capability failed: withdrawn (agent 12D3)", "seller-withdrew"),
        ("the executor's capability failed: memory: withdrawn", "run-failed"),
        ("too few agents gave answers; the last one: invalid_answers", "invalid-answers"),
        ("every agent that could do it has stopped or withdrawn its offer", "sellers-left"),
        ("a text that no release wrote", "other"),
    ],
)
def test_responses_and_rows_of_earlier_releases_get_their_codes(reason, code):
    assert read_code({"reason": reason}) == find_code(reason) == code


def test_both_tables_agree_and_the_code_of_a_node_counts():
    assert all(find_code(text) == code for text, code in failure_codes._FORMER_TEXTS.items())
    assert choose_code("of-a-later-release", "no bid that counts") == "of-a-later-release"


def test_the_manual_lists_each_code():
    page = (Path(__file__).parents[2] / "docs/extras/programs.md").read_text()
    public = [x for name, x in vars(failure_codes).items() if name.isupper() and name[0] != "_"]
    assert not [code for code in public if isinstance(code, str) and f"`{code}`" not in page]


def test_the_nodes_refusal_for_an_ended_task_differs_from_the_committees():
    def is_by_node(detail, where=""):
        problem = explain_reason("unknown_task", detail, where=where)
        return is_task_ended_refusal(Refused(409, problem.type, problem.detail, problem.where, ""))

    assert is_by_node("in other words", "task 3f9a")
    assert is_by_node("the task has ended: it is settled")
    assert not is_by_node("the committee refused it: the task has ended")
