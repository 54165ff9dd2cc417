"""Explains why no seller can run a command, and what may have been meant."""

import os
from collections.abc import Sequence

from econode.exec.environments.conda.program_packages import (
    explain_missing,
    find_toolchain,
    suggest_option,
)
from econode.problem import Problem
from econode.text.wording import Text, flag, join

_COMMON_PROGRAMS = (
    *("python3", "python", "pytest", "jupyter", "snakemake", "Rscript", "julia"),
    *("cython", "ipython", "make", "cmake", "gmake", "qmake", "rake"),
    *("bash", "node", "cargo", "java", "ffmpeg"),
)
_TYPO_SIMILARITY = 0.75


def explain_no_seller(problems: Sequence[Problem], program: str = "") -> Problem:
    """`problems` are the sellers'. A `program` is compared with this machine's files."""
    if own := next((each for each in problems if each.type == "bad-image"), None):
        return own  # no seller is the cause
    if problems:
        reasons = join("; ", (problem.texts.detail for problem in problems))
        remedies = [program and _guess_mistake(program), *(x.texts.remedy for x in problems)]
        return Problem(
            "no-seller",
            "no partner can run this command. " + reasons,
            remedy=next((each for each in remedies if each), ""),
        )
    remedy = (
        "`econode status` shows why. If you have no partner, `econode invite` makes an invitation,"
        " and `econode devnet` lets you try this alone. A partner comes online by `econode up`,"
        " begins to share by `econode share on`, and ends a pause by `econode share resume`"
    )
    return Problem("no-seller", "no partner shares its machine now", remedy=remedy)


def explain_lack(needed: str, program: str) -> Text:
    """A seller's lack of the `needed` program, which `program` is or which interprets it."""
    # A toolchain brings neither a file of the project, nor an interpreter at its own path.
    is_futile = find_toolchain(needed) and (needed != program or os.path.isfile(needed))
    return explain_missing(needed, "" if is_futile else suggest_option(needed, os.getcwd()))


def _guess_mistake(program: str) -> Text:
    if os.path.isfile(program) and "/" not in program:
        is_python = program.endswith(".py") and not os.access(program, os.X_OK)
        return f"to run your file, write: {'python3 ' if is_python else './'}{program}"
    if os.path.exists(program):
        return ""
    if " " in program:
        return "for a line of shell, write: -- sh -c 'LINE'"
    if "=" in program:
        return "give variables by " + flag("--env", "NAME=VALUE")
    if program.startswith("."):
        return f"{program} is not in your folder either"
    if meant := _find_meant_program(program):
        question = f"this machine has no {program} either; did you mean {meant}? Otherwise, "
        return question + flag("--with", "PACKAGE") + " brings a program from conda-forge"
    return ""


def _find_meant_program(program: str) -> str:
    """A common program of this machine that resembles a missing one; empty if there is none."""
    import difflib
    import shutil

    if "/" in program or shutil.which(program):
        return ""
    installed = [name for name in _COMMON_PROGRAMS if shutil.which(name)]
    if program in _COMMON_PROGRAMS:
        return "python3" if program == "python" and "python3" in installed else ""
    similar = [name for name in installed if abs(len(name) - len(program)) <= 1]
    return "".join(difflib.get_close_matches(program, similar, 1, _TYPO_SIMILARITY))
