"""Every `econode` command on a page is one that the program takes: verbs, options, arguments."""

import re
import shlex
from functools import cache
from typing import Any

import pytest
import typer

from node.cli import app
from tests.docs.test_links import PAGES

BLOCK = re.compile(r"^```\w*\n(.*?)^```", re.M | re.S)
COMMENT = re.compile(r"\s+#.*|\s{3,}.*")
"""What explains a command in its line."""
GENERATED = {"cli.md", "api.md"}
LEFT_OUT = {*GENERATED, "CONTRIBUTING.md"}  # its command is an example
TEXT = "\n".join(page.read_text() for page in PAGES if page.name not in LEFT_OUT)
TYPED = sorted(
    COMMENT.sub("", line)
    for block in BLOCK.findall(TEXT)
    for line in re.findall(
        r"^(?:.* )?(econode (?!import )[a-z-].*)$", block.replace("\\\n", " "), re.M
    )
    if "--help" not in line
)
MENTIONED = sorted(
    " ".join(found.split()) for found in re.findall(r"`(econode [^`]+)`", BLOCK.sub("", TEXT))
)


@cache
def build_tree():
    return typer.main.get_command(app)


def find_command(words: list[str]) -> tuple[Any, typer.Context]:
    """The command that the first words name, which are taken off."""
    command: Any = build_tree()
    context = typer.Context(command, info_name="econode")
    while words and hasattr(command, "commands") and not words[0].startswith("-"):
        name = words.pop(0)
        command = command.get_command(context, name)
        assert command is not None, f"no command {name}"
        context = typer.Context(command, info_name=name, parent=context)
    return command, context


@pytest.mark.parametrize("line", dict.fromkeys(TYPED))
def test_what_is_to_be_typed_is_whole(line):
    _, *words = shlex.split(line)
    command, context = find_command(words)
    given, surplus, _ = command.make_parser(context).parse_args(words)
    needed = {each.name for each in command.params if each.required}
    assert surplus == []
    assert needed <= {name for name, value in given.items() if value}


@pytest.mark.parametrize("text", dict.fromkeys(MENTIONED))
def test_what_is_mentioned_is_there(text):
    """A verb may stand for several, as in `member join|leave`."""
    _, *words = shlex.split(text)
    for at, word in enumerate(words):
        for verb in word.split("|")[1:]:
            find_command([*words[:at], verb])
    command, _ = find_command([word.partition("|")[0] for word in words if word[0] != "-"])
    options = {option for each in command.params for option in each.opts} | {"--help"}
    own = words[: words.index("--")] if "--" in words else words  # behind it: another command's
    assert {word for word in own if word.startswith("--")} <= options
