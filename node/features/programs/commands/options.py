"""Reads the options of `econode exec`."""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import typer

from node.text.quantities import Unclear, read_size

_MEMORY_BYTES_MIN = 16 << 20


@dataclass(frozen=True, kw_only=True)
class Options:
    argv: Sequence[str]
    on: str | None
    cores: int | None
    memory_bytes: int
    variables: dict[str, str]
    budget: int | None
    outputs: list[bytes]
    is_detached: bool
    each: str | None
    resumes: bool
    is_confirmed: bool
    home: Path | None


def parse_memory(text: str | None) -> int:
    if text is None:
        return 0
    try:
        size = read_size(text)
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint="--memory") from None
    if size < _MEMORY_BYTES_MIN:
        detail = f"expected at least 16MiB, with a unit, got {text!r}"
        raise typer.BadParameter(detail, param_hint="--memory")
    return size


def parse_variables(arguments: Sequence[str]) -> dict[str, str]:
    variables = {}
    for text in arguments:
        name, has_value, value = text.partition("=")
        if not name or not (has_value or name in os.environ):
            detail = f"expected NAME=VALUE or the name of an exported variable, got {text!r}"
            raise typer.BadParameter(detail, param_hint="--env")
        variables[name] = value if has_value else os.environ[name]
    return variables


def parse_outputs(arguments: Sequence[str]) -> list[bytes]:
    """Each folder as a prefix of relative paths."""
    prefixes = []
    for text in arguments:
        relative = os.path.relpath(os.path.realpath(text))
        if not text or relative.split("/")[0] == ".." or os.path.isfile(text):
            detail = f"expected a folder within the current one, got {text!r}"
            raise typer.BadParameter(detail, param_hint="--outputs")
        prefixes.append(b"" if relative == "." else os.fsencode(relative) + b"/")
    return prefixes
