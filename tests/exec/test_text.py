"""Inputs stay one argument, and a seller's output stays text."""

import re
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import read_inputs
from econode.text.terminal import TerminalFilter
from node.problem import Problem

NASTY = "a  b'\"$(touch x)`touch x`;*{}\n\\.gz"


def test_an_endless_or_huge_list_is_refused(tmp_path):
    (tmp_path / "many").write_bytes(b"a\n" * 5_000_000)
    for source in ("/dev/zero", str(tmp_path / "many")):
        with pytest.raises(Problem, match="expected at most 1,000,000 lines and 128 MiB"):
            read_inputs(source, ["echo"])


def test_placeholders():
    words = ["{}", "{.}", "{/}", "{//}", "x/{/.}.y", "{#}", "${#}"]
    assert fill_placeholders(words, "v/c.a.mp4", 7)[0] == [
        "v/c.a.mp4",
        "v/c.a",
        "c.a.mp4",
        "v",
        "x/c.a.y",
        "7",
        "${#}",
    ]
    assert fill_placeholders(["gzip"], NASTY, 1)[0] == ["gzip", NASTY]
    assert fill_placeholders(["bash", "run.sh", "-c", "{}"], NASTY, 1)[0][-1] == NASTY


@pytest.mark.parametrize("word", ["{}", '"{}"', "'{}'", '"$(printf %s {})"', '"$(printf %s "{}")"'])
@pytest.mark.parametrize("shell", ["sh -c", "env bash -eo pipefail -c"])
def test_an_input_stays_one_word_in_a_script(tmp_path, shell, word):
    argv, variables = fill_placeholders([*shell.split(), f"printf '[%s]' {word}"], NASTY, 1)
    output = subprocess.check_output(argv, env=variables, cwd=tmp_path, text=True)
    assert (output, list(tmp_path.iterdir())) == (f"[{NASTY}]", [])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_inputs_come_from_lines_or_a_pattern(tmp_path, monkeypatch, encoding):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "-list").write_bytes("é 1\r\n\r\nb".encode(encoding))
    assert read_inputs("-list", ["x"]) == [("é 1", {}), ("b", {})]
    assert read_inputs("*", ["x"]) == [("./-list", {})]
    with pytest.raises(Problem, match="expanded"):
        read_inputs("-list", ["-list", "--", "gzip"])
    with pytest.raises(Problem, match="matches"):
        read_inputs("*.csv", ["gzip"])


PIECES = st.sampled_from([*"\x1b\x1b[[]P1;?Amnt\x07\x9b\n\\", "\x1b]52;c;", "\x1b[6n", "\x1b[2A"])


@given(st.lists(st.lists(PIECES).map("".join)))
def test_no_sequence_but_colours_and_movement_reaches_a_terminal(parts):
    screen = TerminalFilter()
    shown = "".join(screen.feed(part.encode()) for part in parts)
    assert re.sub(r"\x1b\[[0-9;]*[mA]|\n", "", shown).isprintable()
    assert sum(map(int, re.findall(r"\x1b\[(\d+)A", shown))) <= shown.count("\n")


def test_a_progress_bar_survives_being_cut_anywhere():
    text, screen = "\n\r\x1b[32m██\x1b[0m\x1b[K\x1b[1A", TerminalFilter()
    assert "".join(screen.feed(bytes([byte])) for byte in text.encode()) == text
