"""Every command that the program, its help or its docs print for copying is one that exists."""

import ast
import os
import re
import shlex
import subprocess
from functools import cache
from pathlib import Path

import pytest
import typer

from devnet.cli import render_examples
from node import cli
from node.commands.copying import complete_commands
from node.text.shell import quote, remember_command, render_command, repeat_command
from tests.cli.people import run_forked
from tests.docs.wire import MANUAL

ROOT = Path(__file__).resolve().parents[2]
PEER = "12D3KooWF9X4dfePUDrPemxKKBefy9Zfx8KTTQvcTDfTuNfdd1kk"
TREE = typer.main.get_command(cli.app)
PAGES = [ROOT / "README.md", *MANUAL]
WRITTEN = {"cli.md"}  # from the help texts, which are looked at themselves


def list_texts(code):
    """Every text in a module, with X for what it fills in."""
    inner = set()
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.JoinedStr):
            inner |= {id(part) for part in node.values}
            yield "".join(p.value if isinstance(p, ast.Constant) else "X" for p in node.values)
        elif (
            isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in inner
        ):
            yield node.value


def list_mentions():
    """(place, words behind `econode`) of each mention of a command in a message or help text."""
    for folder in ("node", "devnet"):
        for source in sorted((ROOT / folder).rglob("*.py")):
            code = source.read_text()
            if not re.search(r"econode(?![\w./])", code):  # saves parsing most files
                continue
            for text in list_texts(code):
                for found in re.finditer(
                    r"\beconode ((?:[a-z][a-z-]*|--[a-z-]+)\b[^`;,()\n]*)", text
                ):
                    words = found[1].replace("\\", " ").partition(" -- ")[0].split()
                    yield source.name, [word.strip(".:") for word in words]


@cache  # a plugin's commands are built anew each time
def find_child(group, name):
    return group.get_command(None, name)


def find_command(words):
    """The command that the words name, and what stands behind its name."""
    command = TREE
    while hasattr(command, "list_commands") and words:
        following = find_child(command, words[0])
        if following is None:
            break
        command, words = following, words[1:]
    return command, words


def test_every_command_in_a_message_exists_with_its_options():
    seen, wrong = 0, []
    for where, words in list_mentions():
        if where in ("limits.py", "member.py", "combinatorial.py", "data.py", "links.py"):
            continue  # seeds of benchmarks begin so
        command, rest = find_command(words)
        known = {name for each in command.params for name in (*each.opts, *each.secondary_opts)}
        known |= {"--help", "-h"}
        is_unknown = command is TREE and words[0] != "--help"
        if is_unknown or {word for word in rest if word.startswith("--")} - known:
            wrong.append(f"{where}: econode {' '.join(words)}")
        seen += 1
    assert not wrong
    assert seen > 150


def list_examples():
    """Each command line of a code block in the docs, and each example of a help text."""
    for page in PAGES:
        if page.name in WRITTEN:
            continue
        for block in re.findall(
            r"^```(?:sh|bash|console)?\n(.*?)^```", page.read_text(), re.M | re.S
        ):
            for line in block.replace("\\\n", " ").splitlines():
                if line.startswith("econode "):
                    yield page.name, line
    yield from list_help_examples(TREE)


def list_help_examples(command):
    for name in command.list_commands(None) if hasattr(command, "list_commands") else ():
        yield from list_help_examples(find_child(command, name))
    for line in (command.help or "").replace("\\\n", " ").splitlines():
        if line.strip().startswith("econode "):
            yield "help", line.strip()


@pytest.mark.parametrize(("page", "line"), sorted(set(list_examples())))
def test_every_example_is_taken_by_the_command_that_it_is_for(page, line, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "twins.json").touch()  # the one file that an option wants to be there
    words = shlex.split(re.sub(r"12D3KooW\w*(?:…|\.\.\.)", PEER, line), comments=True)[1:]
    words = words[
        : next((i for i, word in enumerate(words) if word in (">", "|", "&&", "&")), None)
    ]
    command, rest = find_command(words)
    if hasattr(command, "list_commands"):
        assert not rest or rest[0].startswith("-"), f"{page}: {line}"
        return
    with command.make_context(command.name, rest):
        pass


def test_what_the_devnet_prints_at_its_end_works_when_pasted(running, tmp_path):
    sample = tmp_path / "a file"
    sample.write_text("one two")
    home = tmp_path / "node's home"
    home.symlink_to(running.home)
    for line in render_examples(home, home, sample, "econode"):
        words = shlex.split(line)[1:]
        if words[0] == "ledger":
            continue  # a fake node has none
        done = run_forked(*["upper" if word == "file-stats" else word for word in words])
        assert done.code == 0, done.err


def test_what_is_said_of_a_key_that_others_read_mends_it(founder, tmp_path):
    founder.home = founder.home.rename(tmp_path / "node's home")
    key = founder.home / "node.key"
    for verb in ("doctor", "id"):
        key.chmod(0o644)
        document = founder.run(verb, "--json").document
        found = document["error"] if verb == "id" else document["findings"][0]
        subprocess.run(found["remedy"], shell=True, check=True)
        assert key.stat().st_mode & 0o777 == 0o600
        founder.do("id")


@pytest.mark.parametrize(
    "text", ["plain", "two words", "it's", "", "a\nb", "\udcff.txt", "$HOME", "~", "é"]
)
def test_a_quoted_argument_comes_out_as_it_was(text):
    script = f"printf %s {quote(text)}"
    done = subprocess.run(["bash", "-c", os.fsencode(script)], capture_output=True, check=True)
    assert done.stdout == os.fsencode(text)


@pytest.mark.parametrize(
    ("typed", "said"),
    [
        ("--home x status", "after the subcommand: econode VERB --home"),
        ("stake --home x", "after the subcommand: econode stake VERB --home"),
        ("transfer x 1", "Did you mean 'stake transfer'?"),
        ("stat", "'status'"),
        ("stake send x 1", "There are: show, transfer, pay, bond, unbond"),
        ("task submit --capability x --deadline 60", "'--deadline': '60' is not a duration"),
        ("ledger prune --keep=30", "'--keep': '30' is not a duration"),
    ],
)
def test_a_word_in_the_wrong_place_is_told_where_it_belongs(typed, said, capsys):
    assert cli.run(typed.split()) == cli.USAGE
    assert said in capsys.readouterr().err


def test_the_next_command_is_for_the_same_home_and_committee():
    remember_command(["task", "list", "--cursor", "a", "--committee=work", "--home", "/my home"])
    told = complete_commands("see `econode stake show`; then econode peers")
    assert told == (
        "see `econode stake show --home '/my home' --committee work`; "
        "then econode peers --home '/my home'"
    )
    assert repeat_command("--cursor", "b") == (
        "econode task list --committee=work --home '/my home' --cursor b"
    )
    whole = render_command("task show", "3f9a", home=Path("/my home"), committee="work")
    assert complete_commands(whole) == whole
    assert "/my home" not in complete_commands("econode ledger export /a/econode --home /b")
