"""Parses capabilities that are commands with `{input}` and `{output}` file arguments.

The seller may declare parameters as NAME=DEFAULT:RULE. A buyer's values are checked against the
rules and then substituted into the command.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal

VALUE_CHARS_MAX = 200
_NAME = r"[a-z][a-z0-9_]{0,31}"
_FILE_ARGUMENT = re.compile(
    rf"([\w-]+=)?\{{(input|output)\}}((?:\.(?:\w+|\{{{_NAME}\}}))*)", re.ASCII
)
"""Matches a file argument, such as `--out={output}.{format}`. Groups: option, role, extension."""
_DECLARED = re.compile(rf"({_NAME})=([^:]*):(.+)")
"""Matches a parameter's declaration, such as `crf=23:18..35`. Groups: name, default, rule."""
_NUMBER = r"-?[0-9]{1,18}(?:\.[0-9]{1,9})?"
_UNSAFE = re.compile(r"^[-+@.~]|[/\\:{}]|\.\.")
"""Matches a value that could pass for an option, a path, a URL or a placeholder."""


class InvalidParameter(ValueError):
    """A parameter's declaration or value cannot be used; the message says why."""


def is_file_command(words: Sequence[str]) -> bool:
    """Whether a command has both `{input}` and `{output}`.

    One alone may be a program's own syntax, as in `jq {input}`.
    """
    return {match[2] for match in map(_FILE_ARGUMENT.fullmatch, words[1:]) if match} == {
        "input",
        "output",
    }


@dataclass(frozen=True, slots=True)
class FileCommand:
    """A parsed command with an input file and an output file.

    `params` maps each parameter's name to its default and its rule. If `is_redirected`, the last of
    `words` is the file that gets the standard output.
    """

    words: tuple[str, ...]
    params: Mapping[str, tuple[str, str]]
    is_redirected: bool

    def describe(self, specification: str) -> str:
        """Add the parameters to `specification`, and so make them part of the capability's id."""
        params = (f"{name}={value}:{rule}" for name, (value, rule) in sorted(self.params.items()))
        summary = f"Takes a file and returns a file. Parameters: {'; '.join(params) or 'none'}"
        return f"{specification}\n{summary}".lstrip("\n")

    def fill(self, extension: str, overrides: Mapping[str, str]) -> tuple[list[str], str, str]:
        """Return the command line for one run, and the names of its input and output files.

        `overrides` has the buyer's parameters. A file for which the seller set no extension gets
        `extension`, the input's. Raises InvalidParameter.
        """
        for name, value in overrides.items():
            if name not in self.params:
                known = ", ".join(self.params) or "none"
                raise InvalidParameter(f"unknown parameter {name[:32]!r}; the command has {known}")
            _, rule = self.params[name]
            _check_value(name, value, rule)
        values = {name: overrides.get(name, default) for name, (default, _) in self.params.items()}
        words = [self.words[0]]
        names = dict[str, str]()
        for word in self.words[1:]:
            file = _FILE_ARGUMENT.fullmatch(word)
            text = file[3] if file else word
            text = re.sub(rf"\{{({_NAME})\}}", lambda match: values.get(match[1], match[0]), text)
            if file:
                option, role, _ = file.groups(default="")
                text = option + names.setdefault(role, role + (text or extension))
            words.append(text)
        argv = words[:-1] if self.is_redirected else words
        return argv, names["input"], names["output"]


def parse_command(words: Sequence[str], declared: Sequence[str]) -> FileCommand | None:
    """Parse a command and its declared parameters; None if it uses standard input and output.

    Raises InvalidParameter.
    """
    if not is_file_command(words):
        if declared:
            raise InvalidParameter("parameters need a command with {input} and {output}")
        return None
    params: dict[str, tuple[str, str]] = {}
    for text in declared:
        match = _DECLARED.fullmatch(text)
        if match is None or match[1] in ("input", "output", "folder", *params):
            raise InvalidParameter(
                "expected a new NAME=DEFAULT:RULE, such as crf=23:18..35, format=mp4:mp4,webm or"
                f" title=none:/[a-z]+/, got {text!r}"
            )
        name, default, rule = match.groups()
        if not any(f"{{{name}}}" in word for word in words[1:]):
            raise InvalidParameter(f"no argument of the command contains {{{name}}}")
        _check_value(name, default, rule)
        params[name] = default, rule
    is_redirected = words[-2] == ">" and words[-1].startswith("{output}")
    if is_redirected:
        words = [*words[:-2], words[-1]]  # without the ">"
    return FileCommand(tuple(words), params, is_redirected)


def _check_value(name: str, value: str, rule: str) -> None:
    if bounds := re.fullmatch(rf"({_NUMBER})\.\.({_NUMBER})", rule):
        low, high = map(Decimal, bounds.groups())
        is_whole = "." not in bounds[1] + bounds[2]
        kind = "whole number" if is_whole else "number"
        expected = f"a {kind} from {low} to {high}"
        is_in_range = bool(re.fullmatch(_NUMBER, value)) and low <= Decimal(value) <= high
        has_stray_point = is_whole and "." in value
        has_stray_minus = low >= 0 and value.startswith("-")
        is_valid = is_in_range and not (has_stray_point or has_stray_minus)
    elif len(rule) > 2 and rule[0] == rule[-1] == "/":
        expected = f"a text that matches {rule} and is like no option or path"
        is_valid = len(value) <= VALUE_CHARS_MAX and value.isprintable() and value != ""
        try:
            if is_valid:
                is_valid = bool(re.fullmatch(rule[1:-1], value)) and not _UNSAFE.search(value)
        except re.error as error:
            raise InvalidParameter(f"{name}: the pattern {rule} is invalid: {error}") from None
    else:
        expected = f"one of {rule}"
        is_valid = value in rule.split(",")
    if not is_valid:
        raise InvalidParameter(f"{name}: expected {expected}, got {value[:64]!r}")
