"""Rewrites the commands and documentation paths in messages, so that they work when copied.

Messages come from all parts of the program, also from the running node, and name commands without
options. If the user typed --home or --committee, a suggested command needs them too. Paths such as
docs/faq.md are relative to the source tree, and are replaced by the installed location.
"""

import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import typer

from node.text.shell import find_option, quote

_COMMAND = re.compile(r"\beconode((?: [a-z][a-z-]*)+)")
"""Matches a command such as `econode task list`, and captures the words after `econode`."""
_DOCS_PATH = re.compile(r"(?<![\w/.-])docs/([\w/-]+\.md)")
"""Matches a path such as `docs/faq.md`, and captures the part after `docs`."""
_INHERITED_OPTIONS = ("--home", "--committee")
_REMOTE_VERBS = (" join", " relay")
"""These are run on another machine, so this machine's options are not added to them."""
_FOR_OTHERS = re.compile(
    r"((they then run|(ask|have) (the|its) keeper [a-z ]+): |(owners?|inviter) (must )?runs? `)$"
)
"""Matches the text before a command that another node's owner is to run, as "they then run: "."""
_choose_branch: Callable[[Sequence[str]], typer.Typer] | None = None


def register_command_tree(choose_branch: Callable[[Sequence[str]], typer.Typer]) -> None:
    """Register the function that gives the tree of commands; importing it would make a cycle."""
    global _choose_branch
    _choose_branch = choose_branch


def get_root() -> Any:
    """The root of the tree of all commands."""
    assert _choose_branch is not None, "node.commands.tree has not been imported"
    return typer.main.get_command(_choose_branch(()))


def complete_commands(text: str) -> str:
    """Apply `add_typed_options`, and give the manual's pages in `text` their real location."""
    return add_typed_options(_DOCS_PATH.sub(_locate_page, text))


def add_typed_options(text: str) -> str:
    """Add the typed --home and --committee to each command in `text` that takes them.

    Use this alone for a text about the user's files, which may lie in a folder `docs`, too.
    """
    typed_options = {
        name: value for name in _INHERITED_OPTIONS if (value := find_option(name)) is not None
    }
    if "--home" in typed_options:
        typed_options["--home"] = str(Path(typed_options["--home"]).expanduser().absolute())
    choose_branch = _choose_branch
    if choose_branch is None or not typed_options or not _COMMAND.search(text):
        return text

    def complete(matched: re.Match[str]) -> str:
        words = matched[1].split()
        verb, command = _find_verb(typer.main.get_command(choose_branch(words)), words)
        if command is None or verb in _REMOTE_VERBS or _FOR_OTHERS.search(text, 0, matched.start()):
            return matched[0]
        rest_of_command = re.split(r"`|(?<![\w/.-])econode ", text[matched.end() :])[0]
        accepted_options = {name for parameter in command.params for name in parameter.opts}
        added = [
            f" {name} {quote(value)}"
            for name, value in typed_options.items()
            if name in accepted_options and name not in rest_of_command
        ]
        end = len("econode") + len(verb)
        return matched[0][:end] + "".join(added) + matched[0][end:]

    return _COMMAND.sub(complete, text)


def _find_verb(root: Any, words: list[str]) -> tuple[str, Any]:
    """The leading `words` that name a command, and that command; None if they name none."""
    command = root
    verb = ""
    for word in words:
        if not hasattr(command, "commands"):
            break
        command = command.get_command(None, word)
        if command is None:
            return "", None
        verb += f" {word}"
    return verb, None if hasattr(command, "commands") else command


def _locate_page(path: re.Match[str]) -> str:
    from node.machine.installation import find_shared  # slow to import, and seldom needed

    page = find_shared("docs") / path[1]
    return str(page) if page.is_file() else path[0]
