"""What is wrong with a graph is said before anything is paid: what, where, and the remedy."""

import pytest

from protocols.extras.graphs.graph import File, GraphError, choose_budget, count_most, read_graph
from protocols.extras.graphs.inputs import GraphWithFiles, Inputs, join, split

WORK = {"capability": "c"}
TEXT = {**WORK, "text": "t"}


@pytest.mark.parametrize(
    ("steps", "detail", "where", "remedy"),
    [
        (
            {"a": {**WORK, "from": "b"}, "b": {**WORK, "from": ["c"]}, "c": {**WORK, "from": "a"}},
            "a <- b <- c <- a",
            "step.a.from",
            "take one",
        ),
        ({"split": TEXT, "a": {**WORK, "from": "spilt"}}, "'spilt'", "step.a.from", "'split'?"),
        (
            {"a": {"capabilty": "c", "text": "t"}},
            "'capabilty'",
            "step.a.capabilty",
            "'capability'?",
        ),
        ({"a": {**TEXT, "budget": "5"}}, "expected `int`", "step.a.budget", ""),
        ({"a": {"script": "x.wasm", "fuel": 10**11}}, "a module has", "step.a.fuel", "split"),
        ({"a": {**TEXT, "script": "x.py"}}, "one thing", "step.a", "capability = "),
        ({"a": WORK}, "one input; it has none", "step.a", "text, file, files, from"),
        ({"a": {**TEXT, "file": "x"}}, "it has text and file", "step.a", ""),
        ({"a": {**TEXT, "arguments": ["1"]}}, "only a script", "step.a.arguments", ""),
        ({"a": {**TEXT, "each": "line"}}, "how long", "step.a", "most = N"),
        ({"a": {**TEXT, "most": 3}}, "`most` is for", "step.a.most", "each ="),
        ({"a": {**TEXT, "each": "output"}}, "only steps", "step.a.each", "line"),
        ({"a b": TEXT}, "no name", "step", "letters"),
        ({}, "no step", "step", "[step.NAME]"),
    ],
)
def test_a_wrong_graph_is_refused_in_words(steps, detail, where, remedy):
    with pytest.raises(GraphError) as caught:
        read_graph({"step": steps})
    error = caught.value
    assert detail in error.detail
    assert error.where == where
    assert remedy in error.remedy


def test_keys_of_the_whole_are_checked():
    with pytest.raises(GraphError, match="'steps'") as caught:
        read_graph({"steps": {"a": TEXT}})
    assert "'step'?" in caught.value.remedy
    with pytest.raises(GraphError) as caught:
        read_graph({"step": {"a": TEXT}, "budget": 0})
    assert caught.value.where == "budget"


def test_a_budget_must_cover_the_dearest_way():
    steps = {
        "a": {**TEXT, "each": "line", "most": 10},
        "b": {**WORK, "from": "a", "each": "output"},
    }
    graph = read_graph({"step": steps, "budget": 299})
    counts = count_most(graph, {})
    assert counts == {"a": 10, "b": 10}
    with pytest.raises(GraphError, match="can cost 300") as caught:
        choose_budget(graph, counts, {"a": 20, "b": 10})
    assert "budget = 300" in caught.value.remedy
    assert "a can cost 200 (10 x 20" in caught.value.remedy
    assert choose_budget(read_graph({"step": steps}), counts, {"a": 20, "b": 10}) == 300


def test_files_must_be_there_and_few_enough():
    graph = read_graph({"step": {"a": {**WORK, "files": "*.txt"}}})
    with pytest.raises(GraphError, match="no file"):
        count_most(graph, {})
    files = tuple(File(name=str(n), digest="0" * 64) for n in range(1_001))
    with pytest.raises(GraphError, match="1001 tasks"):
        count_most(graph, {"*.txt": files})


def test_lists_are_taken_apart_and_put_together():
    assert split(b"a\r\n\nb", "line") == (b"a", b"b")
    assert split('["ä", 1, {"b": [2]}]'.encode(), "member") == ("ä".encode(), b"1", b'{"b": [2]}')
    with pytest.raises(GraphError, match="no JSON list"):
        split(b'{"a": 1}', "member")
    assert join([b"1", b"2\n", b"", b"3"]) == b"1\n2\n3\n"
    assert join([b"as it is"]) == b"as it is"


def test_a_result_that_is_taken_as_it_stands_needs_no_copy():
    steps = {
        "a": TEXT,
        "b": {**WORK, "from": "a"},
        "c": {**WORK, "from": ["a", "b"]},
        "d": {**WORK, "from": "c", "each": "line", "most": 3},
    }
    outputs = {name: [name.encode() * 32] for name in steps}
    inputs = Inputs(GraphWithFiles(read_graph({"step": steps}), {}), lambda name: outputs[name])
    assert [inputs.find_whole((name, 0)) for name in "abcd"] == [None, b"a" * 32, None, None]
    contents = {b"a" * 32: b"1", b"b" * 32: b"2", b"c" * 32: b"x\ny"}
    assert inputs.list_blobs(("c", 0)) == {b"a" * 32, b"b" * 32}
    assert inputs.make(("a", 0), {}) == b"t"
    assert inputs.make(("c", 0), contents) == b"1\n2\n"
    assert inputs.make(("d", 1), contents) == b"y"
