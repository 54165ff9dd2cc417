"""Questions that commands put to the owner on a terminal."""

import os
import sys
from typing import Annotated

import typer

from node.commands.common import hint

YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask on a terminal.")]


def is_attended() -> bool:
    """Whether a person can answer. A job in the background would be stopped by reading."""
    try:
        return os.isatty(2) and os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False


def ask_yes(question: str) -> bool | None:
    """The answer to a question whose default is no; None if the input ends without one."""
    while True:
        typer.echo(f"{question} [y/N] ", nl=False, err=True)
        if not (line := sys.stdin.buffer.readline()):
            return None
        if (answer := line.strip().lower()) in (b"y", b"yes", b"n", b"no", b""):
            return answer.startswith(b"y")


def confirm(risk: str, question: str, *, is_confirmed: bool) -> None:
    """Say what a command risks, and ask a person at a terminal whether to go on. In a script the
    command itself is the owner's decision. Raises Problem if the answer is not yes."""
    from node.problem import Problem

    hint(risk, False)
    if not is_confirmed and is_attended() and not ask_yes(question):
        raise Problem("not-confirmed", "nothing was changed", status=409)
