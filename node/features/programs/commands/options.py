"""Reads the options of `econode exec`."""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import typer

from node.folders.scope import ExtraKind
from node.text.quantities import DAY_MS, Unclear, read_duration, read_size
from protocols.runs.urgency import NO_BID

_MEMORY_BYTES_MIN = 16 << 20


class PortPair(NamedTuple):
    local: int
    remote: int


@dataclass(frozen=True, kw_only=True)
class Options:
    argv: Sequence[str]
    on: str | None
    cores: int | None
    memory_bytes: int
    variables: dict[str, str]
    budget: int | None
    paths: list[tuple[ExtraKind, str]]
    """The arguments of --root, --include and --outputs."""
    has_fresh_cache: bool
    forgets: bool
    is_detached: bool
    each: str | None
    resumes: bool
    shares_inputs: bool
    is_confirmed: bool
    home: Path | None
    gpus: int | None = None
    time_limit_s: int = 0
    bid: int = NO_BID
    has_terminal: bool = False
    ports: Sequence[PortPair] = ()
    may_retry: bool = False
    tools: Sequence[str] = ()
    """The arguments of --with."""
    typed_argv: Sequence[str] = ()
    """The command with its launcher, if `argv` has lost one."""


def parse_memory(text: str | None, source: str = "--memory") -> int:
    if text is None:
        return 0
    try:
        size = read_size(text)
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint=source) from None
    if size < _MEMORY_BYTES_MIN:
        detail = f"expected at least 16MiB, with a unit, got {text!r}"
        raise typer.BadParameter(detail, param_hint=source)
    return size


def parse_ports(texts: Sequence[str]) -> list[PortPair]:
    pairs = []
    for text in texts:
        match = re.fullmatch(r"(?:([0-9]{1,5}):)?([0-9]{1,5})", text)
        pair = PortPair(int(match[1] or match[2]), int(match[2])) if match else None
        if pair is None or not all(0 < port < 65_536 for port in pair):
            detail = f"expected PORT or HERE:THERE, each from 1 to 65535, got {text!r}"
            raise typer.BadParameter(detail, param_hint="--port")
        pairs.append(pair)
    return list(dict.fromkeys(pairs))


def parse_time(text: str | None) -> int:
    """The seconds of `--time`; 0 without it."""
    try:
        return 0 if text is None else read_duration(text, 1_000, 365 * DAY_MS) // 1_000
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint="--time") from None


def parse_variables(arguments: Sequence[str]) -> dict[str, str]:
    variables = {}
    for text in arguments:
        name, has_value, value = text.partition("=")
        if not name or not (has_value or name in os.environ):
            detail = f"expected NAME=VALUE or the name of an exported variable, got {text!r}"
            raise typer.BadParameter(detail, param_hint="--env")
        variables[name] = value if has_value else os.environ[name]
    return variables


def list_paths(
    root: str | None, includes: Sequence[str], outputs: Sequence[str]
) -> list[tuple[ExtraKind, str]]:
    paths = [] if root is None else [(ExtraKind.ROOT, root)]
    paths += [(ExtraKind.INCLUDE, text) for text in includes]
    return paths + [(ExtraKind.OUTPUTS, text) for text in outputs]
