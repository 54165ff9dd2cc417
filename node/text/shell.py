"""Formats `econode` commands for users to copy, with each argument quoted for the shell."""

import os
import shlex
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from econode.text.json_text import can_be_seen

MAIN = "main"
"""A copy of `protocols.genesis.MAIN_COMMITTEE`, which is slow to import."""
_DEFAULT_HOME = "~/.econode"


def quote(argument: object) -> str:
    """Quote one argument for a POSIX shell.

    Invisible characters and invalid UTF-8 are escaped in the `$'...'` form of bash, zsh and ksh.
    """
    text = str(argument)
    if can_be_seen(text):
        return shlex.quote(text)
    escaped = "".join(map(_escape_character, text))
    return f"$'{escaped}'"


def _escape_character(char: str) -> str:
    if can_be_seen(char) and char not in "\\'":
        return char
    return "".join(f"\\x{byte:02x}" for byte in os.fsencode(char))


def render_command(
    verb: str,
    *arguments: object,
    home: Path | None = None,
    committee: str | None = None,
    program: str = "econode",
) -> str:
    """Format `econode VERB ARGUMENTS`, with --home and --committee where they are needed.

    The options are left out for None, the default home and the main committee.
    """
    words = [program, *verb.split(), *map(quote, arguments)]
    if committee not in (None, MAIN):
        words += ["--committee", quote(committee)]
    if home is not None and home != Path(_DEFAULT_HOME).expanduser():
        words += ["--home", quote(home)]
    return " ".join(words)


def describe_first_steps(home: Path) -> str:
    """The remedy for a folder that holds no node, or one that belongs to no network."""
    return (
        f"start a network by `{render_command('up', home=home)}`, or enter a partner's by"
        f" `{render_command('join', 'INVITATION', home=home)}`. To try Econode alone:"
        " `econode devnet`"
    )


_typed_arguments: list[str] = []


def remember_command(arguments: Sequence[str]) -> None:
    """Store the arguments that the user typed after `econode`, for the functions below."""
    _typed_arguments[:] = arguments


def find_option(name: str) -> str | None:
    """The value that the user typed for the option `name`; the last one if it was repeated."""
    last_value = None
    for argument, value in pairwise([*_typed_arguments, ""]):
        if argument == name:
            last_value = value
        elif argument.startswith(f"{name}="):
            last_value = argument.removeprefix(f"{name}=")
    return last_value


def find_name(value: str) -> str | None:
    """The first option that was typed with this value, in quotes as usage errors name it."""
    for argument, following in pairwise([*_typed_arguments, ""]):
        name, _, inline_value = argument.partition("=")
        if name.startswith("--") and value in (following, inline_value):
            return repr(name)
    return None


def repeat_command(option: str, value: object) -> str:
    """The command that the user typed, with `option` set to `value`."""
    other_arguments: list[str] = []
    arguments = iter(_typed_arguments)
    for argument in arguments:
        if argument == option:
            next(arguments, None)
        elif not argument.startswith(f"{option}="):
            other_arguments.append(argument)
    return " ".join(["econode", *map(quote, other_arguments), option, quote(value)])
