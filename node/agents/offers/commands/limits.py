"""Reads the `--limit` options of `econode serve`, which restrict the resources that a task may use
on this machine."""

from dataclasses import fields
from typing import Any

from econode.agents import rlimits
from node.agents.offers.schemas import OfferLimits
from node.agents.work.limits import CallLimits, read_limits
from node.home.config_file import load_config
from node.home.folder import Home
from node.problem import Problem

_KEYS = tuple(field.name for field in fields(CallLimits))


def parse_limit_overrides(home: Home, kind: str, options: list[str]) -> dict[str, Any]:
    """Parse the `--limit` options, with the same checks as for config.toml. Raises Problem."""
    load_config(home.config_path)  # report a broken file first, not as a bad option
    keys = [_parse_key(option, kind) for option in options]
    try:
        config = load_config(
            home.config_path, flags=[f"limits.{option.strip()}" for option in options]
        )
    except Problem as problem:
        detail = problem.detail.removeprefix("limits.")
        raise Problem("invalid-option", detail, where="--limit", remedy=problem.remedy) from None
    limits = read_limits(config)
    return {key: getattr(limits, key) for key in keys}


def select_for_node(overrides: dict[str, Any]) -> OfferLimits | None:
    """Select from the `--limit` values those that the node must enforce; None if there are none.
    The others are operating-system limits on the program's process.
    """
    chosen = {key: overrides[key] for key in overrides if key not in rlimits.KEYS}
    return OfferLimits(**chosen) if chosen else None


def _parse_key(option: str, kind: str) -> str:
    key, equals, _ = option.strip().partition("=")
    if not equals or key not in _KEYS:
        raise Problem(
            "invalid-option",
            f"expected KEY=VALUE with a key of [limits], got {option!r}",
            where="--limit",
            remedy=f"the keys are {', '.join(_KEYS)}",
        )
    if key in rlimits.KEYS and kind in ("http", "mcp", "a2a"):
        raise Problem(
            "invalid-option",
            f"the limit {key} cannot be enforced for a server (HTTP, MCP or A2A): the node can"
            " limit only a task's time and the sizes of its input and output",
            where="--limit",
            remedy="limit the server's process where it is started",
        )
    return key
