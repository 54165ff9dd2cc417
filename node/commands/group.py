"""Typer command and group classes with better errors, such as suggestions for unknown commands."""

import re
from contextlib import suppress
from typing import Any

import typer
from typer.core import TyperArgument, TyperCommand, TyperGroup

from node.commands.naming import note_home
from node.commands.repeated import refuse_repeated_values

_SYNONYMS = {"stop": ("down",), "start": ("up",)}
_SUBCOMMAND_OPTIONS = ("--home", "--committee", "--json")
"""Options that must follow the subcommand, though many programs take them before it."""
_FREE_TEXT_ARGUMENTS = ("value", "words")
"""The names of arguments that may be any text, and so may look like a negative number."""
_NEGATIVE = re.compile(r"-\.?[0-9]")


class Verb(TyperCommand):
    """A command whose help shows an argument by its name alone, not as `ID <str>`."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        for parameter in self.params:
            if isinstance(parameter, TyperArgument):
                parameter.display_type = lambda ctx: ""  # type: ignore[method-assign]

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        note_home(args)
        return super().parse_args(ctx, args)

    def make_parser(self, ctx: Any) -> Any:
        """Make a parser that reads -5 as a value, not an option, if the command takes free text."""
        parser = refuse_repeated_values(super().make_parser(ctx), ctx)
        process_option = parser._process_opts

        def process_argument(arg: str, state: Any) -> None:
            if _NEGATIVE.match(arg):
                state.largs.append(arg)
            else:
                process_option(arg, state)

        if any(
            isinstance(parameter, TyperArgument) and parameter.name in _FREE_TEXT_ARGUMENTS
            for parameter in self.params
        ):
            parser._process_opts = process_argument  # type: ignore[method-assign]
        return parser


class QuickVerb(Verb):
    """A command that mostly starts without pydantic, whose import takes a tenth of a second.

    Its parameters' parsers may be called twice, so they must have no side effects.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        for parameter in self.params:
            _Conversion(parameter).install()

    def get_help_option(self, ctx: Any) -> Any:
        option: Any = super().get_help_option(ctx)
        option.default = False  # Typer would pass None through pydantic
        return option


class _Conversion:
    """Converts absent values, and those that a parameter's own parser accepts.

    Typer would only wrap that parser in pydantic. It still handles all other values and errors.
    """

    def __init__(self, parameter: Any) -> None:
        self._parameter = parameter
        self._get_typers_conversion = parameter.get_runtime_param

    def install(self) -> None:
        self._parameter.get_runtime_param = lambda: self

    def coerce(self, value: Any, param: Any, ctx: Any) -> Any:
        is_list = param.type_descriptor.is_variadic
        if value is None:
            return () if is_list else None
        if parse := param.type_descriptor.parameter_info.parser:
            with suppress(ValueError):
                return list(map(parse, value)) if is_list else parse(value)
        return self._get_typers_conversion().coerce(value, param=param, ctx=ctx)


class CommandGroup(TyperGroup):
    """A group of commands whose usage errors suggest valid commands, also those of subgroups."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except typer.TyperException as error:
            name = getattr(error, "option_name", None)
            if name in _SUBCOMMAND_OPTIONS:
                error.possibilities = None  # type: ignore[attr-defined]
                error.message += f". Put it after the subcommand: {ctx.command_path} VERB {name}"
            raise

    def make_parser(self, ctx: Any) -> Any:
        return refuse_repeated_values(super().make_parser(ctx), ctx)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        try:
            return super().resolve_command(ctx, args)
        except typer.TyperException as error:
            if suggestions := self._find_in_subgroups(args[0]):
                error.message = (
                    f"No such command {args[0]!r}. Did you mean {', '.join(suggestions)}?"
                )
            elif "Did you mean" not in error.message and ctx.parent is not None:
                error.message += f" There are: {', '.join(self.commands)}"
            raise

    def _find_in_subgroups(self, word: str) -> list[str]:
        """This group's commands that mean `word`, and its subgroups' that have that name."""
        groups = {name: getattr(command, "commands", {}) for name, command in self.commands.items()}
        found = [f"{name} {word}" for name, verbs in groups.items() if word in verbs]
        synonyms = [name for name in _SYNONYMS.get(word, ()) if name in self.commands]
        return list(map(repr, synonyms + found))
