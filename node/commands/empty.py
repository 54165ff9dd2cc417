"""Refuses empty values on the command line, for all commands.

A script with an unset variable passes an empty text. Taken as an omitted option, it would mean all
accounts, no limit or the current folder.
"""

from typing import Any

import typer

from econode.text.quantities import tidy
from node.commands.group import CommandGroup, Verb

_MAY_BE_EMPTY = frozenset({"value", "words", "arguments", "text", "specification"})
"""Names of parameters that may be empty: they hold content, and do not select or limit anything."""
_MAY_BE_EMPTY_IN_VERBS = {
    "key": ("doc put", "doc delete"),
    "command": ("lock", "elect", "once", "exec", "job shell"),
    "data": ("run",),
    "entry_point": ("exec",),
}


def may_be_empty(path: str, parameter: Any) -> bool:
    """Whether an empty text is a meaningful value of this parameter of the command `path`."""
    verbs = tuple(f" {verb}" for verb in _MAY_BE_EMPTY_IN_VERBS.get(parameter.name, ()))
    is_allowed_in_command = f" {path}".endswith(verbs)
    return parameter.name in _MAY_BE_EMPTY or parameter.default == "" or is_allowed_in_command


def _refuse_empty_values(parser: Any, ctx: Any) -> Any:
    """Make the parser refuse empty values before it converts them, because an empty path would be
    converted to `.`.
    """
    parse = parser.parse_args

    def parse_checked(args: list[str]) -> Any:
        values, rest, order = parse(args=args)
        for parameter in order:
            _check(parameter, values.get(parameter.name), ctx)
        return values, rest, order

    parser.parse_args = parse_checked
    return parser


def _check(parameter: Any, value: object, ctx: Any) -> None:
    for text in value if isinstance(value, list | tuple) else [value]:
        is_empty = isinstance(text, str) and not tidy(text).strip(", ")
        if is_empty and not may_be_empty(ctx.command_path, parameter):
            remedy = "give one" if parameter.required else "give one, or leave it out"
            detail = f"expected a value, got {text!r}, as from an unset variable: {remedy}"
            raise typer.BadParameter(detail, ctx=ctx, param=parameter)


class CheckedVerb(Verb):
    """A command that refuses empty values."""

    def make_parser(self, ctx: Any) -> Any:
        return _refuse_empty_values(super().make_parser(ctx), ctx)


class CheckedGroup(CommandGroup):
    """A group of commands that refuses empty values of its own options."""

    def make_parser(self, ctx: Any) -> Any:
        return _refuse_empty_values(super().make_parser(ctx), ctx)
