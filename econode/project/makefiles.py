"""Turns a Makefile into a shell script that names the same variables and files. It is never run."""

import re
from collections.abc import Collection, Iterator

_REFERENCE = re.compile(r"\$\$|\$[({](\w++)(?:[)}]|(?=:))")
_ASSIGNMENT = re.compile(r"\s*(export\s+|override\s+)?(\w+)\s*(:{0,3}|!|\+|\?)=")
_CONDITION = re.compile(r"\s*(?:else\s+)?if(?:n?def\s+(\w+)|n?eq\b)")
_PATH = re.compile(r"[\w./%*+-]+")


def to_shell(makefile: str, names: Collection[str]) -> str:
    """The script expands those of `names` that make takes from the environment, in any target."""
    return "\n".join(_translate(makefile.replace("\\\n", " ").splitlines(), names))


def _translate(lines: list[str], names: Collection[str]) -> Iterator[str]:
    assigned: set[str] = set()
    recipes: list[str] = []
    depth = 0
    for line in lines:
        if line.startswith("\t"):
            recipes.append(line.lstrip("\t @+-"))
            continue
        line = line.partition("#")[0]
        recipes += re.findall(r"\$\(shell (.*)", line)
        reads = _REFERENCE.findall(line)
        assignment = _ASSIGNMENT.match(line)
        if condition := _CONDITION.match(line):
            depth += "else" not in condition[0]
            reads.append(condition[1])
        depth -= line.strip() == "endif"
        if assignment and assignment[3] == "+":
            reads.append(assignment[2])
        yield from (f": ${name}" for name in reads if name in names and name not in assigned)
        if assignment and not depth and assignment[3] not in ("+", "?"):
            assigned.add(assignment[2])
            if (assignment[1] or "").startswith("export"):
                yield f"export {assignment[2]}="
        words = _PATH.findall(line)
        has_module = "-m" in words
        if paths := [x.replace("%", "*") for x in words if "." in x or has_module]:
            yield " ".join([":", *paths])

    def expand(match: re.Match[str]) -> str:
        if match[1] is None:
            return "$"
        return "make" if match[1] == "MAKE" else ""

    for recipe in recipes:  # make expands them last, and each has a shell of its own
        if not recipe.startswith("#"):
            reads = _REFERENCE.findall(recipe)
            yield from (f": ${name}" for name in reads if name in names and name not in assigned)
            yield f"({_REFERENCE.sub(expand, recipe)}\n)"
