"""On a terminal each row of a table takes one line; a pipe gets every text."""

import random

import pytest
from rich.cells import cell_len

from node.commands.common import render_table

PEER = "12D3KooWF9X4dfePUDrPemxKKBefy9Zfx8KTTQvcTDfTuNfdd1kk"


@pytest.fixture(autouse=True)
def terminal(monkeypatch, tmp_path):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("ECONODE_HOME", str(tmp_path))


def test_minor_columns_go_before_texts_are_cut_short():
    head = ("job", "name", "partner", "begun", "paid", "empty")
    row = ("62ee6e09f342", "python train.py " + "-x " * 30, PEER, "2027-01-03 10:00:00", 38.25, "")
    assert render_table(head, [(*row[:4], "1234567890.25", None)], ("begun", "paid")) == [
        "job           name                                      partner             paid",
        "62ee6e09f342  python train.py -x -x -x -x -x -x -x -x…  …uNfdd1kk  1234567890.25",
        "(a wider terminal or --json adds: begun)",
    ]


@pytest.mark.parametrize("seed", range(50))
def test_any_table_fits(seed):
    chance = random.Random(seed)
    makers = [
        lambda: chance.randrange(10 ** chance.randrange(1, 12)),
        lambda: "".join(chance.choices("ab 語é\n", k=chance.randrange(120))),
        lambda: PEER,
        lambda: None,
    ]
    kinds = chance.choices(makers, k=chance.randrange(1, 12))
    rows = [["62ee6e09f342", *(make() for make in kinds)] for _ in range(5)]
    lines = render_table(["id", *(f"column {n}" for n in range(len(kinds)))], rows)
    assert [line[:12] for line in lines[1:6]] == ["62ee6e09f342"] * 5
    assert len(lines) <= 7
    assert max(map(cell_len, lines)) <= 80


@pytest.mark.parametrize(("text", "cells"), [("語語", 4), ("e\u0301", 1), ("กิน", 2)])
def test_columns_are_aligned_by_the_cells_that_a_text_fills(text, cells):
    _, row = render_table(("names", "b"), [(text, "x")])
    assert row == f"{text}{' ' * (5 - cells)}  x"


def test_a_pipe_loses_nothing(monkeypatch):
    monkeypatch.delenv("COLUMNS")
    text = "\n".join(render_table(("peer", "note"), [(PEER, "x" * 300)], ("note",)))
    assert PEER in text
    assert "x" * 300 in text
