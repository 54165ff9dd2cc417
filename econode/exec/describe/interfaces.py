"""Renames the options of `econode exec` in a message, for the interface that was called."""

import json
import re
from enum import StrEnum


class Door(StrEnum):
    PYTHON = "python"
    MCP = "mcp"
    HTTP = "http"


_COMMON = {"with": "tools", "cores": "cores", "budget": "budget"}
_NAMES = {
    Door.PYTHON: _COMMON
    | {name: name for name in ("on", "memory", "gpus", "env", "image", "root", "include")}
    | {
        name: name
        for name in ("outputs", "yes", "detach", "retry", "after", "system", "entrypoint")
    }
    | {"time": "time_limit", "check": "verify"},
    Door.MCP: _COMMON | {"memory": "memory", "detach": "detach"},
    Door.HTTP: _COMMON
    | {"on": "on", "gpus": "gpus", "env": "env", "memory": "memory_bytes", "time": "time_limit_s"},
}
_SWITCHES = ("yes", "detach", "retry", "check", "system")
_LISTS = ("with", "include", "outputs")
_OF_EXEC = "|".join([*_NAMES[Door.PYTHON], "dry-run", "forget", "fresh-cache"])
_OPTION = re.compile(
    r"`econode [^`]*`|econode (?:job|exec) [^;.]*"  # a whole command line stays as it is
    rf"|(?<![\w-])--({_OF_EXEC})(?![\w-])"
    r"(?: ('[^']*'|\S*[^\s,;.]|\.+(?=\s|$)))?"
)
_NO_VALUE = ("and", "or", "sends", "brings", "outside", "for")
"""Words that follow an option in a sentence, without being its value."""


def rename_options(text: str, door: Door) -> str:
    def rename(found: re.Match[str]) -> str:
        option, word = found.groups()
        if option is None:
            return found[0]
        has_value = option in (*_LISTS, "root") and word is not None and word not in _NO_VALUE
        rest = "" if word is None or has_value else f" {word}"
        if (name := _NAMES[door].get(option)) is None:
            typed = found[0].removesuffix(rest)
            lead = "" if door is Door.PYTHON else "the owner's "
            return f"{lead}`econode exec {typed}`{rest}"
        if option in _SWITCHES:
            return _assign(door, name, True) + rest
        if not has_value:
            return f"`{name}`{rest}"
        value = word.strip("'")
        return _assign(door, name, [value] if option in _LISTS else value)

    if door is Door.PYTHON:
        text = text.replace("--no-system", "system=False")
    return _OPTION.sub(rename, text)


def _assign(door: Door, name: str, value: object) -> str:
    return f"{name}={value!r}" if door is Door.PYTHON else f'"{name}": {json.dumps(value)}'
