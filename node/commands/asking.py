"""Questions that commands put to the owner on a terminal."""

import os
import re
import select
import shutil
import sys
import textwrap
import time
from typing import Annotated

import typer

from node.commands.hints import hint

YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask on a terminal.")]
_RESTART_SECONDS_MAX = 30.0
_ITEM_INDENT = " " * 9
_WIDTH_MAX = 96


def is_attended() -> bool:
    """Whether the process runs in a terminal's foreground, so that a person can answer.

    A background job would be stopped if it read from the terminal.
    """
    try:
        return os.isatty(2) and os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False


def explain_question(text: str) -> None:
    """Print what a question is about, folded to the terminal. Items have labels such as `How:`."""
    width = min(shutil.get_terminal_size().columns, _WIDTH_MAX) - 1
    for line in re.sub(f"\n{_ITEM_INDENT}", " ", text).split("\n"):
        indent = _ITEM_INDENT if line.startswith(" ") else ""
        folded = textwrap.fill(line, width, subsequent_indent=indent, break_on_hyphens=False)
        typer.echo(folded, err=True)


def ask_yes(question: str) -> bool | None:
    """Ask a yes/no question whose default is no. Returns None if the input ends first."""
    while True:
        typer.echo(f"{question} [y/N] ", nl=False, err=True)
        if not (line := sys.stdin.buffer.readline()):
            return None
        if (answer := line.strip().lower()) in (b"y", b"yes", b"n", b"no", b""):
            return answer.startswith(b"y")


def ask_with_timeout(question: str, seconds_max: float) -> bool | None:
    """Ask a yes/no question without holding up the node; None if no answer comes in time.

    The terminal is read only once a whole line has been typed. A blocking read would stop a job
    that was moved to the background, and delay the program's exit.
    """
    typer.echo(f"{question} [y/N] ", nl=False, err=True)
    deadline = time.monotonic() + seconds_max
    while time.monotonic() < deadline and is_attended():
        if select.select([0], [], [], 1.0)[0] and is_attended():
            return os.read(0, 256).strip().lower() in (b"y", b"yes")
    typer.echo(err=True)
    return None


def ask_before_start(question: str, *, has_run: bool) -> bool | None:
    """Ask a yes/no question about a setting before a node starts.

    If the node `has_run` before, a script may be starting it on a terminal that nobody watches, so
    the question times out and returns None.
    """
    if has_run:
        return ask_with_timeout(question, _RESTART_SECONDS_MAX)
    return ask_yes(question)


def confirm(risk: str, question: str, *, is_confirmed: bool) -> None:
    """Print a command's risk, and ask the person at the terminal whether to go on.

    Nothing is asked in a script, or with `is_confirmed`. Raises Problem if the answer is not yes.
    """
    from node.problem import Problem

    hint(risk, False)
    if not is_confirmed and is_attended() and not ask_yes(question):
        raise Problem("not-confirmed", "nothing was changed", status=409)
