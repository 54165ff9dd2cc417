"""The declaration of one option: its help, and its name and form in each interface."""

from collections.abc import Mapping
from copy import copy
from dataclasses import field
from enum import StrEnum
from functools import partial
from typing import Any, NamedTuple

import msgspec

from econode.exec.describe.forms import Form
from econode.text.wording import Text


class Interface(StrEnum):
    CLI = "command line"
    PYTHON = "Python"
    MCP = "MCP"
    HTTP = "HTTP"


class OfferedOption(NamedTuple):
    """An option in one interface. Without a `default`, it has that of its field."""

    name: str
    form: Form
    default: Any = None


class NotOffered(NamedTuple):
    """The decision that an interface does not offer an option."""

    reason: str


class Option(msgspec.Struct, frozen=True):
    """`if_omitted` says in words what happens without it. `metavar` and `short` are for the
    command line."""

    help: Text
    if_omitted: Text
    interfaces: Mapping[Interface, OfferedOption | NotOffered]
    metavar: str | None
    short: str


def option(
    default: Any,
    help_: Text,
    form: Form,
    *,
    cli: str | OfferedOption,
    python: str | OfferedOption | NotOffered,
    mcp: str | OfferedOption | NotOffered,
    http: str | OfferedOption | NotOffered,
    if_omitted: Text = "",
    metavar: str | None = None,
    short: str = "",
) -> Any:
    """Declare a field of `Options`. An interface with only a name takes the value in `form`."""
    interfaces = {
        interface: OfferedOption(each, form) if isinstance(each, str) else each
        for interface, each in zip(Interface, (cli, python, mcp, http), strict=True)
    }
    declared = Option(help_, if_omitted, interfaces, metavar, short)
    return field(default_factory=partial(copy, default), metadata={Option: declared})
