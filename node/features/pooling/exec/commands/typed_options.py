"""Reads the typed options of `econode exec`."""

import os
import re
from collections.abc import Sequence

import typer

from econode.exec.describe.options import Options, PortPair, read_memory
from econode.folders.consent import Consent
from econode.problem import Problem
from econode.text.quantities import DAY_MS, Unclear, read_duration


def parse_memory(text: str | None) -> int:
    try:
        return read_memory(text, "--memory")
    except Problem as problem:
        raise typer.BadParameter(problem.detail, param_hint=problem.where) from None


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


def read_consent(options: Options) -> Consent:
    """Raises Problem, or BadParameter for a mistake in a typed path."""
    try:
        return Consent(os.getcwdb(), options.paths)
    except Problem as problem:
        if problem.where.startswith("--"):
            detail = "; ".join(filter(None, (problem.detail, problem.remedy)))
            raise typer.BadParameter(detail, param_hint=problem.where) from None
        raise
