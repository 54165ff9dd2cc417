"""Reads the inputs of `econode exec --each`, and fills them into the command."""

import glob
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from econode.project.filtering import RESULTS_FOLDER
from econode.project.secret_files import to_utf8
from node.problem import Problem

_PLACEHOLDER = re.compile(r"(?<!\$)\{(|\.|/|//|/\.|#)\}")
"""Matches {}, {.}, {/}, {//}, {/.} and {#}, but not the shell's own ${#}."""
_SCRIPT_TOKEN = re.compile(rf"""{_PLACEHOLDER.pattern}|\\.|\$\(|['"`()]""", re.DOTALL)
"""Matches a placeholder, an escaped character, `$(`, a quote or a parenthesis."""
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
_QUOTING_HINT = "put a pattern in quotes, as in --each '*.csv'"


def read_inputs(source: str, argv: Sequence[str]) -> list[str]:
    """The lines of a file or of standard input (-), or the matches of a pattern. Raises Problem."""
    if "--" in argv and os.path.isfile(argv[0]) and not os.access(argv[0], os.X_OK):
        raise Problem("invalid-request", "the shell has expanded the pattern", remedy=_QUOTING_HINT)
    if source == "-" or (os.path.exists(source) and not os.path.isdir(source)):
        data = to_utf8(sys.stdin.buffer.read() if source == "-" else Path(source).read_bytes())
        if b"\0" in data:
            detail = f"expected lines of text in {source}, got binary data"
            raise Problem("invalid-request", detail, remedy=_QUOTING_HINT)
        inputs = [os.fsdecode(line) for line in data.splitlines() if line.strip()]
    else:
        matches = sorted(glob.glob(os.path.expanduser(source), recursive=True))
        paths = (path for path in matches if RESULTS_FOLDER not in Path(path).parts[:-1])
        inputs = [f"./{path}" if path.startswith("-") else path for path in paths]
    if not inputs:
        detail = f"expected a pattern with matches, or a file of lines, got {source!r}"
        raise Problem("no-input", detail, where="--each")
    return inputs


def fill_placeholders(
    argv: Sequence[str], text: str, number: int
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
    words = argv if any(map(_PLACEHOLDER.search, argv)) else [*argv, "{}"]
    filled = [
        _refer_to_variables(word)
        if _precedes_shell_script(words[:index])
        else _PLACEHOLDER.sub(lambda match: values[match[1]], word)
        for index, word in enumerate(words)
    ]
    return filled, {_VARIABLES[key]: value for key, value in values.items()}


def _precedes_shell_script(before: Sequence[str]) -> bool:
    """Whether these words end in a shell with only options, one of which is -c."""
    shells = [index for index, word in enumerate(before) if os.path.basename(word) in _SHELLS]
    options = " ".join(before[shells[-1] + 1 :]) if shells else ""
    return _SHELL_OPTIONS.fullmatch(options) is not None


def _refer_to_variables(script: str) -> str:
    """Replace a shell script's placeholders with references to environment variables. A shell never
    runs a variable's value, whatever quotes and dollars it holds."""
    if script == "{}":
        return 'eval "$ECONODE_INPUT"'  # each input is itself a command
    closers = [""]  # the character that ends each open quote or substitution

    def rewrite(match: re.Match[str]) -> str:
        token = match[0]
        closer = closers[-1]
        if match[1] is not None:
            reference = f"${{{_VARIABLES[match[1]]}}}"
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

    return _SCRIPT_TOKEN.sub(rewrite, script)
