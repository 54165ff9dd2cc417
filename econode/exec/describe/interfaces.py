"""Translates between an interface and `Options`: it reads what was given, and spells options."""

import json
from collections.abc import Mapping
from functools import cache, partial
from typing import Any

from econode.exec.describe.forms import SWITCH
from econode.exec.describe.option import Interface, OfferedOption
from econode.exec.describe.options import EXCLUSIONS, OPTIONS, PREREQUISITES, Options
from econode.exec.formats.steps import WORKSPACE_ARGV
from econode.problem import Problem
from econode.text.wording import Flag, Text, flag, join, render

_OMITTED = Options(argv=())


@cache
def list_offered(interface: Interface) -> Mapping[str, OfferedOption]:
    """An interface's options, by the names of their fields."""
    declared = ((field, option.interfaces[interface]) for field, option in OPTIONS.items())
    return {field: each for field, each in declared if isinstance(each, OfferedOption)}


def read_options(interface: Interface, given: Mapping[str, Any], **fixed: Any) -> Options:
    """Build the description of a command. Raises Problem.

    `given` has values within their forms' bounds, by the interface's names; None stands for an
    omitted one. `fixed` has the fields that the interface sets itself.
    """
    values = {}
    for field, offered in list_offered(interface).items():
        value = given.get(offered.name)
        if (value := offered.default if value is None else value) is not None:
            try:
                values[field] = offered.form.read(value)
            except ValueError as error:
                raise Problem("invalid-request", str(error), where=mention(field)) from None
    if interface in (Interface.PYTHON, Interface.MCP):
        values["has_explicit_variables"] = "variables" in values
    options = Options(interface=interface, **values, **fixed)
    if conflict := find_conflict(options):
        raise Problem("invalid-request", conflict)
    return options


def describe_workspace(idle_s: int) -> dict[str, Any]:
    """The fixed fields of a workspace. It gets the environment that a shell would, for any step."""
    return {"argv": ("sh",), "typed_argv": WORKSPACE_ARGV, "idle_s": idle_s}


def is_set(options: Options, field: str) -> bool:
    """Whether a field asks for something. One that declines, as `--no-system` does, does not."""
    value = getattr(options, field)
    return bool(value) or (value == "" and getattr(_OMITTED, field) is None)


def find_conflict(options: Options) -> Text:
    """Why the options cannot be used together; empty if they can."""
    for field, effect, others in EXCLUSIONS:
        if is_set(options, field) and (excluded := [x for x in others if is_set(options, x)]):
            return mention(field) + f" {effect}: leave out " + join(" and ", map(mention, excluded))
    for field, effect, needed in PREREQUISITES:
        if is_set(options, field) and not is_set(options, needed):
            return mention(field) + f" {effect}: add " + mention(needed)
    if both := options.variables.keys() & options.kept_variables:
        return f"{min(both)} cannot both go and stay: leave out " + mention("kept_variables")
    if options.has_columns and not isinstance(options.each, str):
        return mention("has_columns") + " reads a table of inputs: name a file in " + flag("--each")
    return ""


def mention(field: str) -> Text:
    """A field of `Options`, for a message."""
    if field == "idle_s":
        return "a workspace"
    return flag(list_offered(Interface.CLI)[field].name.partition("/")[0])


@cache
def _list_flags() -> Mapping[str, tuple[str, bool]]:
    """By flag: its field, and the value that it gives a switch."""
    return {
        name: (field, not index)
        for field, offered in list_offered(Interface.CLI).items()
        for index, name in enumerate(offered.name.split("/"))
    }


def spell(interface: Interface, mentioned: Flag) -> str:
    """An option as an interface's user writes it, or the command that has it."""
    if interface is Interface.CLI:
        return str(mentioned)
    field, is_on = _list_flags()[mentioned.name]
    if (offered := list_offered(interface).get(field)) is None:
        lead = "" if interface is Interface.PYTHON else "the owner's "
        return f"{lead}`econode exec {mentioned}`"
    if not (offered.form is SWITCH or mentioned.values):
        return f"`{offered.name}`"
    value = is_on if offered.form is SWITCH else offered.form.suggest(mentioned.values)
    if interface is Interface.PYTHON:
        return f"{offered.name}={value!r}"
    return f'"{offered.name}": {json.dumps(value)}'


def word_text(interface: Interface, text: Text) -> str:
    return render(text, partial(spell, interface))


def word_problem(interface: Interface, problem: Problem) -> Problem:
    texts = problem.texts._asdict()
    return problem.reword(**{name: word_text(interface, text) for name, text in texts.items()})


def describe_option(interface: Interface, field: str) -> str:
    """An option's help for a program's author."""
    option = OPTIONS[field]
    offered = list_offered(interface)[field]
    text = join(" ", (option.help, offered.form.help))
    if option.if_omitted and offered.default is None:
        text += " Default: " + option.if_omitted + "."
    return word_text(interface, text)
