"""Runs a command on a terminal of its own, and answers its questions as a user would."""

import os
import select
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from node.problem import Problem

_QUESTION = b"[y/N] "
_LOGIN = "import os, sys; os.login_tty(0); os.execv(sys.argv[1], sys.argv[1:])"


class TypedSession(NamedTuple):
    exit_code: int
    text: str
    questions: int


def run_on_terminal(
    command: Sequence[str],
    folder: Path,
    variables: Mapping[str, str],
    answer: str = "y",
    seconds_max: float = 600,
) -> TypedSession:
    """Give the same answer to each question. Raises Problem if the command does not end."""
    outer, inner = os.openpty()
    words = [sys.executable, "-ISc", _LOGIN, *command]
    with (
        open(outer, "r+b", 0) as terminal,
        subprocess.Popen(words, cwd=folder, env=variables, stdin=inner) as process,
    ):
        os.close(inner)
        deadline_s = time.monotonic() + seconds_max
        shown = b""
        while select.select([terminal], [], [], max(0, deadline_s - time.monotonic()))[0]:
            try:
                more = terminal.read(65_536)
            except OSError:  # so Linux reports that the command has closed the terminal
                more = b""
            if not more:
                text = shown.decode(errors="replace").replace("\r", "")
                return TypedSession(process.wait(), text, shown.count(_QUESTION))
            shown += more
            if shown.endswith(_QUESTION):
                terminal.write(f"{answer}\n".encode())
        process.kill()
    raise Problem("bench-jobs", f"a command hangs: {shown[-500:].decode(errors='replace')}")
