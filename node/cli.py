"""The `econode` command line: runs a subcommand (a "verb"), reports errors and sets the exit code.

Exit codes: 0 done, 1 failed, 2 wrong usage, 130 interrupted. A failure is one clear message on
standard error, or with --json the document {"error": {...}} on standard output. Further verbs
come from the entry-point group `econode.commands`; each is imported when it is used.
"""

import json
import os
import shutil
import sys
from collections.abc import Sequence
from importlib import import_module
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import typer

from econode.text.json_text import escape_json
from identity.errors import EconodeError
from node.commands.common import make_app, make_printable
from node.commands.copying import add_typed_options, complete_commands, register_command_tree
from node.commands.naming import note_home
from node.problem import Problem
from node.text.shell import remember_command

if TYPE_CHECKING:
    from node.commands.tree import app as app

HELP_COLUMNS_MAX = 100
DONE = 0
FAILED = 1
USAGE = 2
INTERRUPTED = 130
_REGISTRARS = {
    "exec": ("exec:register_exec",),
    "memory": ("memory:register", "memory.meaning:register"),
    "task": ("tasks:register",),
}
"""The verbs that import no other commands, with the features and functions that register them.
They skip the whole tree's check of ECONODE_TOKEN, so each must work under a token."""


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """Run one verb and end the process."""
    arguments = list(sys.argv[1:] if arguments is None else arguments)
    sys.exit(run(arguments))


def run(arguments: Sequence[str]) -> int:
    """Run one verb and return its exit code. Bugs in the program propagate as exceptions."""
    as_json = _wants_json(arguments)
    remember_command(arguments)
    register_command_tree(choose_branch)
    try:
        code = _call_verb(list(arguments))
        sys.stdout.flush()
        return code if isinstance(code, int) else DONE
    except typer.TyperException as error:
        return _report_usage(error, as_json)
    except KeyboardInterrupt, typer.Abort:
        return INTERRUPTED
    except Problem as problem:
        return _report(problem, as_json)
    except EconodeError as error:
        from node.machine.disk_words import find_remedy

        return _report(Problem("failed", str(error), remedy=find_remedy(error)), as_json)
    except ModuleNotFoundError:
        from node.machine.installation import _check_libp2p

        try:
            _check_libp2p()
        except Problem as problem:
            return _report(problem, as_json)
        raise
    except BrokenPipeError:
        # The reader closed the pipe, as `| head` does. Print nothing, not even at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED
    except OSError as error:
        from node.machine.disk_words import explain

        reason, remedy = explain(error, Path(str(error.filename or ".")))
        if error.filename is None and not remedy:
            raise
        where = str(error.filename or "")
        return _report(Problem("system", reason, where=where, remedy=remedy), as_json)


def _wants_json(arguments: Sequence[str]) -> bool:
    """Whether errors are printed as JSON, even those that keep the arguments from being parsed."""
    if list(arguments[:1]) != ["exec"]:
        return "--json" in arguments
    # A later --json belongs to the command that `exec` runs.
    if "--" in arguments:
        return "--json" in arguments[: arguments.index("--")]
    return "--json" in takewhile(lambda word: word.startswith("-"), arguments[1:])


def _call_verb(arguments: list[str]) -> object:
    if arguments == ["status"]:  # skip the parser, which takes a third of the time
        from node.commands.status.network import status

        note_home(arguments)
        status()
        return DONE
    return choose_branch(arguments)(
        arguments,
        prog_name="econode",
        standalone_mode=False,
        terminal_width=_compute_help_columns(),
    )


def choose_branch(arguments: Sequence[str]) -> typer.Typer:
    """The part of the command tree for these arguments."""
    if not arguments or arguments[0] not in _REGISTRARS:
        from node.commands import tree

        return tree.choose_branch(arguments)
    root = make_app("")
    # Without a callback, Typer would make the only command the root.
    root.callback(add_help_option=False)(lambda: None)
    for registrar in _REGISTRARS[arguments[0]]:
        module, _, function = registrar.partition(":")
        getattr(import_module(f"node.{module}.commands"), function)(root)
    return root


def _compute_help_columns() -> int:
    """The width of help texts: the terminal's, even below the library's minimum of 50."""
    return max(30, min(shutil.get_terminal_size().columns, HELP_COLUMNS_MAX) - 2)


def _report(problem: Problem, as_json: bool) -> int:
    problem.where = add_typed_options(problem.where)
    problem.remedy = complete_commands(problem.remedy)
    if as_json:
        document = {"error": problem.to_document()}
        typer.echo(escape_json(json.dumps(document, indent=2, ensure_ascii=False)))
    else:
        for line in problem.render().split("\n"):
            typer.echo(make_printable(line), err=True)
    return FAILED


def _report_usage(error: typer.TyperException, as_json: bool) -> int:
    name = getattr(error, "option_name", "")
    if name[1:2].isdigit():  # Typer takes a negative number for an unknown option
        error.message = f"{name} is negative: amounts are whole numbers, 0 or more"
    if as_json:
        _report(Problem("usage", error.format_message(), remedy="see --help"), as_json=True)
    elif hasattr(error, "show"):
        error.show()
    else:
        typer.echo(f"error: {error.format_message()}", err=True)
    return error.exit_code


def __getattr__(name: str) -> object:
    """Import the whole tree only when it is asked for."""
    if name not in ("app", "COMMANDS_GROUP"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from node.commands import tree

    return getattr(tree, name)


if __name__ == "__main__":
    from node.machine.process_title import hide_arguments

    hide_arguments(sys.argv[1:])
    main()
