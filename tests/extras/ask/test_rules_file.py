"""ask.toml as people save it."""

from pathlib import Path

import pytest

from node.home.ask_rules import load_rules, render_rules
from node.problem import Problem
from protocols.extras.ask.rules import RULES


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_printed_rules_are_read_again(tmp_path, encoding):
    path = tmp_path / "ask.toml"
    assert load_rules(path) == RULES
    path.write_bytes("\r\n".join(render_rules(RULES[::-1])).encode(encoding))
    assert load_rules(path) == RULES[::-1]


def test_the_manual_shows_the_built_in_rules():
    page = Path(__file__).parents[3] / "docs" / "extras" / "ask.md"
    assert "\n".join(render_rules(RULES)[1:]) in page.read_text()


@pytest.mark.parametrize(
    ("row", "said"),
    [
        ('name = "b", mode = "vote"', "'vote' in `mode`"),
        ('name = "b", mode = "votes", agent = 3', "unknown field `agent`"),
        ('name = "b", mode = "votes", agents = 2', "at least 3"),
        ('name = "b", mode = "votes", agents = 5, agents_max = 3', "must lie between"),
        ('name = "b", mode = "votes", auction = "vickrey"', "no auction"),
        ('name = "b", mode = "exact", agents = 3', "votes and judged"),
        ('name = "a", mode = "exact"', "two rules"),
    ],
)
def test_a_wrong_row_is_named(tmp_path, row, said):
    path = tmp_path / "ask.toml"
    path.write_text(f'rules = [{{ name = "a", mode = "exact" }}, {{ {row} }}]')
    with pytest.raises(Problem, match=said) as raised:
        load_rules(path)
    assert raised.value.where == f"{path}, rule 2"


@pytest.mark.parametrize("text", ["", "rules = []", "rules = [", "[[rule]]", "rules = [1]"])
def test_a_broken_file_never_means_the_built_in_rules(tmp_path, text):
    (tmp_path / "ask.toml").write_text(text)
    with pytest.raises(Problem, match="are invalid"):
        load_rules(tmp_path / "ask.toml")
