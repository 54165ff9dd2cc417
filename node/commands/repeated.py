"""Refuses an option that takes one value and is given two, for all commands.

Typer would keep the last value, and drop the others without a word.
"""

import re
from typing import Any

import typer

_SECRET = re.compile("token|secret|pass|key")
"""Matches the names of options whose values an error must not repeat."""


class _OnlyOnce(dict[str, Any]):
    """The values of a command's options by name, as its parser stores them."""

    def __init__(self, ctx: Any) -> None:
        super().__init__()
        self._ctx = ctx

    def __setitem__(self, name: str, value: Any) -> None:
        if name in self and self[name] != value:
            parameter = next(each for each in self._ctx.command.params if each.name == name)
            if not parameter.count:
                detail = _explain(parameter, self[name], value)
                raise typer.BadParameter(detail, ctx=self._ctx, param=parameter)
        super().__setitem__(name, value)


def _explain(parameter: Any, first: object, second: object) -> str:
    if parameter.is_flag:
        both = f"{parameter.opts[0]} and {parameter.secondary_opts[0]}"
        return f"expected one of {both}, got both: leave one out"
    got = "two" if _SECRET.search(parameter.name) else f"{first!r} and {second!r}"
    return f"expected one value, got {got}: give the option once"


def refuse_repeated_values(parser: Any, ctx: Any) -> Any:
    """Make the parser refuse a second value that would replace the first."""
    process_options = parser._process_args_for_options

    def process_checked(state: Any) -> None:
        state.opts = _OnlyOnce(ctx)
        process_options(state)
        state.opts = dict(state.opts)

    parser._process_args_for_options = process_checked
    return parser


def guard_plugin(command: Any) -> None:
    """Apply `refuse_repeated_values` to a plugin's commands, which may be of any class."""
    make_parser = command.make_parser
    command.make_parser = lambda ctx: refuse_repeated_values(make_parser(ctx), ctx)
    for subcommand in getattr(command, "commands", {}).values():
        guard_plugin(subcommand)
