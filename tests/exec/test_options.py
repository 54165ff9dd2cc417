"""Mistakes in the options of `exec` are explained before a job begins."""

import json
import subprocess

import pytest

from node import cli
from node.commands import tree
from node.commands.group import QuickVerb
from node.exec.commands import connection
from node.machine.installation import make_command


def test_an_unquoted_name_with_its_short_id_is_not_taken_for_the_program(tmp_path):
    arguments = ["exec", "--home", tmp_path, "--on", "~bob", "…3kD9fQ", "--", "make"]
    done = subprocess.run([*make_command("node.cli"), *arguments], capture_output=True, text=True)
    assert done.returncode != 0
    assert "give --on …3kD9fQ" in done.stderr


@pytest.mark.parametrize(
    "line",
    [
        "--help",
        "",
        "--jsno",
        "--home /nowhere --cores 2 --urgent --env A=1 --env B=ü --port 80 -- cp -r a b",
        "--cores 0 true",
        "--urgent 0.1 true",
        "--env A=\udcff true",
        "echo \udcff",
    ],
)
def test_the_quick_start_reads_a_line_as_the_whole_tree_does(line, monkeypatch, capsys):
    monkeypatch.setattr(connection, "execute", lambda options, home, _: print(options, home))
    quick = cli.run(["exec", *line.split()]), capsys.readouterr()
    monkeypatch.setattr(cli, "choose_branch", tree.choose_branch)
    monkeypatch.delattr(QuickVerb, "__init__")
    monkeypatch.delattr(QuickVerb, "get_help_option")
    assert quick == (cli.run(["exec", *line.split()]), capsys.readouterr())


@pytest.mark.parametrize(
    "line", ["--json --typo make", "--cores 0 --json -- make", "--json --resume -- make"]
)
def test_with_json_a_mistake_is_a_document(line, capsys):
    assert cli.run(["exec", *line.split()]) == cli.USAGE
    assert json.loads(capsys.readouterr().out)["error"]["type"] == "urn:econode:problem:usage"


@pytest.mark.parametrize("line", ["--typo make --json", "--typo -- make --json"])
def test_json_after_the_program_is_not_econodes_option(line, capsys):
    assert cli.run(["exec", *line.split()]) == cli.USAGE
    printed = capsys.readouterr()
    assert not printed.out
    assert "--typo" in printed.err
