"""Writes docs/reference/command-options.md from the declared options of a command."""

from collections.abc import Iterator

from econode.exec.describe.interfaces import mention
from econode.exec.describe.option import Interface, NotOffered
from econode.exec.describe.options import EXCLUSIONS, OPTIONS, PREREQUISITES

HEAD = """\
# The options of a command

Written by `docs/generate.py` from `econode/exec/describe/options.py`; do not edit.

An option means the same in every interface that offers it.
The [command reference](commands.md) has its help.
"""


def _list_rows(reasons: list[str]) -> Iterator[str]:
    for option in OPTIONS.values():
        cells = []
        for each in option.interfaces.values():
            if isinstance(each, NotOffered):
                cells.append(f"no ({reasons.index(each.reason) + 1})")
            else:
                cells.append(", ".join(f"`{name}`" for name in each.name.split("/")))
        yield f"| {' | '.join(cells)} |"


def _name(field: str) -> str:
    text = mention(field)
    return text.capitalize() if isinstance(text, str) else f"`{text}`"


def render() -> str:
    declared = (each for option in OPTIONS.values() for each in option.interfaces.values())
    reasons = list(dict.fromkeys(each.reason for each in declared if isinstance(each, NotOffered)))
    lines = [HEAD, f"| {' | '.join(Interface)} |", "|---|---|---|---|", *_list_rows(reasons)]
    lines += ["", "The reasons:", ""]
    lines += [f"{n}. {text[0].upper()}{text[1:]}." for n, text in enumerate(reasons, 1)]
    lines += ["", "## Combinations", ""]
    for field, effect, others in EXCLUSIONS:
        lines.append(f"- {_name(field)} {effect}, and excludes {', '.join(map(_name, others))}.")
    for field, effect, needed in PREREQUISITES:
        lines.append(f"- {_name(field)} {effect}, and needs {_name(needed)}.")
    return "\n".join([*lines, ""])
