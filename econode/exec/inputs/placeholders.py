"""Fills an input of `--each` into the command."""

import os
import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from econode.exec.inputs.tables import Row

_BRACED = re.compile(r"(?<!\$)\{([^{}]*)\}")
"""Matches a word in braces, but not the shell's own ${word}."""
_SHELL_SYNTAX = r"""\\.|\$\(|['"`()]"""
"""Matches an escaped character, `$(`, a quote or a parenthesis."""
_VARIABLES = {
    "": "ECONODE_INPUT",
    ".": "ECONODE_INPUT_ROOT",
    "/": "ECONODE_INPUT_NAME",
    "//": "ECONODE_INPUT_FOLDER",
    "/.": "ECONODE_INPUT_STEM",
    "#": "ECONODE_INPUT_NUMBER",
}
_SHELLS = ("sh", "bash", "dash", "zsh", "ksh")
_SHELL_OPTIONS = re.compile(r"(-[a-z]*[oO] \w+ |--?[a-z]+ )*-[a-z]*c[a-z]*")
"""Matches shell options that end with -c, such as `-ec` or `-o pipefail -c`."""
NO_COLUMNS: Mapping[str, str] = MappingProxyType({})


def fill_placeholders(
    argv: Sequence[str], text: str, number: int, columns: Mapping[str, str] = NO_COLUMNS
) -> tuple[list[str], dict[str, str]]:
    """The command for one input, and its variables. Without placeholders, the input is appended."""
    name = os.path.basename(text.rstrip("/"))
    values = {
        "": text,
        ".": os.path.splitext(text)[0],
        "/": name,
        "//": os.path.dirname(text.rstrip("/")) or ".",
        "/.": os.path.splitext(name)[0],
        "#": str(number),
    }
    values = {**columns, **values}
    variables = {**_name_column_variables(columns), **_VARIABLES}
    used = [key for key in list_braced_words(argv) if key in columns]
    keys = "|".join(map(re.escape, [*_VARIABLES, *used]))
    placeholder = re.compile(rf"(?<!\$)\{{({keys})\}}")
    words = argv if any(map(placeholder.search, argv)) else [*argv, "{}"]
    filled = []
    for index, word in enumerate(words):
        if not _precedes_shell_script(words[:index]):
            filled.append(placeholder.sub(lambda match: values[match[1]], word))
        elif word == "{}" and not columns:
            filled.append('eval "$ECONODE_INPUT"')  # each line is itself a command
        else:
            filled.append(_refer_to_variables(word, placeholder, variables))
    return filled, {variables[key]: value for key, value in values.items()}


def list_braced_words(argv: Sequence[str]) -> list[str]:
    """The distinct words in braces that could name a column, in the command's order."""
    words = (word for argument in argv for word in _BRACED.findall(argument))
    return [word for word in dict.fromkeys(words) if word not in _VARIABLES]


def _name_column_variables(columns: Mapping[str, str]) -> dict[str, str]:
    """The environment variable of each column. A name shares the variable of its number."""
    numbers = columns.layout.numbers if isinstance(columns, Row) else {}
    return {key: f"ECONODE_COLUMN_{number}" for key, number in numbers.items()}


def _precedes_shell_script(before: Sequence[str]) -> bool:
    """Whether these words end in a shell with only options, one of which is -c."""
    shells = [index for index, word in enumerate(before) if os.path.basename(word) in _SHELLS]
    options = " ".join(before[shells[-1] + 1 :]) if shells else ""
    return _SHELL_OPTIONS.fullmatch(options) is not None


def _refer_to_variables(
    script: str, placeholder: re.Pattern[str], variables: Mapping[str, str]
) -> str:
    """Replace a shell script's placeholders with references to environment variables. A shell never
    runs a variable's value, whatever quotes and dollars it holds."""
    closers = [""]  # the character that ends each open quote or substitution

    def rewrite(match: re.Match[str]) -> str:
        token = match[0]
        closer = closers[-1]
        if match[1] is not None:
            reference = f"${{{variables[match[1]]}}}"
            if closer == '"':
                return reference
            if closer == "'":  # close the single quotes, and reopen them afterwards
                return f"'\"{reference}\"'"
            return f'"{reference}"'
        if token == closer or (closer == "'" and token == "\\'"):
            closers.pop()
        elif closer != "'" and token in ("$(", "`"):
            closers.append(")" if token == "$(" else token)
        elif closer not in ("'", '"') and token in ("'", '"', "("):
            closers.append(")" if token == "(" else token)
        return match[0]

    return re.sub(f"{placeholder.pattern}|{_SHELL_SYNTAX}", rewrite, script, flags=re.DOTALL)
