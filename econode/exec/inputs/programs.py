"""Finds the words of a command that a shell or another interpreter takes as code.

The words have markers for placeholders. They are a job's command, or a command in a shell's script.
"""

import os
import re
from collections.abc import Sequence
from typing import NamedTuple

from econode.exec.inputs import limits
from econode.exec.inputs.limits import Limit, Values, limit_all
from econode.exec.inputs.markers import MARKER

UNKNOWN = "\0"
"""Stands in a word for a part that is known only when the script runs, such as a variable."""

_SHELL = re.compile(r"(?:r?ba|da|a|z|[mlo]?k|ya|po|hu)?sh(?:-?[0-9.]+)?")
_SHELL_OPTIONS_WITH_VALUE = ("--rcfile", "--init-file", "--emulate")
_WRAPPERS = re.compile(
    "env|timeout|nice|nohup|time|stdbuf|ionice|taskset|chrt|setsid|flock|xargs|busybox|toybox"
    "|command|builtin|exec|numactl|prlimit|strace|xvfb-run|mpirun|mpiexec|caffeinate"
    "|srun|valgrind|gtimeout|chronic"
    "|uv|poetry|pixi|pipenv|conda|mamba|micromamba"
)
"""Programs that run the rest of their arguments as a command, and pass their variables on."""
_WRAPPER_ARGUMENT = re.compile(rf"-.*|\w+=.*|run|[0-9.].*|{MARKER.pattern}s?", re.DOTALL)
_CLEARS_VARIABLES = re.compile(r"\benv( .*)? (-|-[0v]*i\w*|--i\S*) |\bexec -l?c|ECONODE_")
"""Matches the wrappers of a program that may not get the input's variables."""
_STRING = re.compile(r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'""", re.DOTALL)
_SUBSTITUTION = re.compile(r"s([/|#@!%:,+=])(?:(?!\1)[^\\\n])*\1(?:(?!\1)[^\\\n])*\1[gIp0-9]*")
"""Matches a program of sed that is one substitution."""


class _Language(NamedTuple):
    """How an interpreter reads its arguments. Options are separated by spaces."""

    names: str
    """A regular expression for the program's name, without a version."""
    code: str
    """The options whose value is code."""
    with_value: str = ""
    """Other options that take a value."""
    file: str = ""
    """The options that name the code's file or module."""
    kind: str = "code"
    """`code`, `sed`, or `line` for a command line."""
    operand: str = "file"
    """Without an option for it, the first operand is the code's `file`, or the `code` itself.
    With `data` no operand is code, with `rest` all are, and with `later` all but the first."""


_LANGUAGES = (
    _Language("python|pypy|ipython", "-c", "-W -X", "-m"),
    _Language("perl", "-e -E -M -m", "-I"),
    _Language("ruby", "-e", "-I -r -C -E"),
    _Language("node|nodejs|bun|tsx", "-e -p -pe --eval --print", "-r --require --import --loader"),
    _Language("deno", "eval", operand="data"),
    _Language("Rscript|R", "-e", file="-f --file"),
    _Language("julia", "-e -E --eval --print", "-t -p -J -L -C"),
    _Language("php", "-r -B -R -E", "-d -c", "-f"),
    _Language("lua|luajit", "-e", "-l"),
    _Language("octave|octave-cli", "--eval", "-p"),
    _Language("matlab", "-r -batch", operand="data"),
    _Language("gnuplot", "-e", operand="data"),
    _Language("tclsh|expect|guile", "-c"),
    _Language("psql|duckdb", "-c --command", file="-f", operand="data"),
    _Language("mysql|mariadb", "-e --execute", operand="data"),
    _Language("sqlite", "-cmd", "-separator -init", operand="later"),
    _Language("[gmn]?awk", "-e --source", "-F -v --assign -i", "-f --file -E", operand="code"),
    _Language("g?sed", "-e --expression", "-l", "-f --file", kind="sed", operand="code"),
    _Language("jq", "", "--indent -L", "-f --from-file", operand="code"),
    _Language("fish|t?csh|nu|xonsh|elvish|rc", "-c -C --command --init-command", kind="line"),
    _Language("pwsh", "-c -Command -command", file="-File", kind="line"),
    _Language("su|runuser|script|flock", "-c --command", kind="line", operand="data"),
    _Language("env", "-S --split-string", "-u -C", kind="line"),
    _Language("ssh", "", "-p -i -o -l -F -J", kind="line", operand="later"),
    _Language("watch", "", "-n --interval", kind="line", operand="rest"),
)
_ANY_INTERPRETER = _Language("", "-c -e", kind="line")
_OPTIONS_WITH_PAIR = ("--arg", "--argjson", "--slurpfile", "--rawfile")
"""The options of jq that take a name and a value."""


class ShellScript(NamedTuple):
    """The word of a command that is a POSIX shell's script."""

    position: int
    shell: str
    gets_variables: bool
    """Whether the shell certainly runs, and with the variables that the command was given."""


class CommandCode(NamedTuple):
    """The code in a command. `limits` has none for the `scripts`."""

    scripts: list[ShellScript]
    limits: list[Limit]
    stdin_kinds: list[str]
    """The kind of code that each interpreter reads from standard input."""


class _Arguments(NamedTuple):
    code: list[str]
    operands: list[str]
    """The words that would be options if they began with a dash."""
    reads_stdin: bool


def read_command(words: Sequence[str]) -> CommandCode:
    """Find a command's code. Any word may be a program, since an unknown one may run it."""
    reading = CommandCode([], [], [])
    start = find_program(words)
    for index, word in enumerate(words):
        name = os.path.basename(word)
        is_certain = index == start or (index < start and bool(_WRAPPERS.fullmatch(name)))
        if _SHELL.fullmatch(name):
            _read_shell(words, index, is_certain, reading)
        elif language := _find_language(name):
            rest = words[index + 1 : start] if index < start and is_certain else words[index + 1 :]
            _read_interpreter(name, language, rest, is_certain, reading)
        elif index == start and (UNKNOWN in name or MARKER.fullmatch(name)):
            for code in _split_arguments(_ANY_INTERPRETER, words[index + 1 :]).code:
                reading.limits.extend(limit_code(code, "line", "in an interpreter's code"))
    return reading


def find_program(words: Sequence[str]) -> int:
    """The position of the program, behind wrappers such as `env` and `timeout`."""
    previous = ""
    for index, word in enumerate(words):
        name = os.path.basename(word)
        is_argument = _WRAPPER_ARGUMENT.fullmatch(word) or re.fullmatch("--?[^-]+|flock", previous)
        is_known = _SHELL.fullmatch(name) or _find_language(name) or name == "eval"
        if not _WRAPPERS.fullmatch(name) and (index == 0 or is_known or not is_argument):
            return index
        previous = word
    return len(words)


def find_open_interpreter(entry_point: Sequence[str]) -> Sequence[str]:
    """The end of an image's entry point, if it may take the command's words as code."""
    for index, word in enumerate(entry_point):
        name, rest = os.path.basename(word), entry_point[index + 1 :]
        if _SHELL.fullmatch(name) or _find_language(name):
            pairs = zip(rest, (word, *rest), strict=False)
            if all(x.startswith(("-", "+")) or re.fullmatch("[-+].*[oO]", y) for x, y in pairs):
                return entry_point[index:]
    return ()


def limit_code(code: str, kind: str, place: str) -> list[Limit]:
    """The limits of the markers in code whose grammar we do not know.

    Strings are only recognised roughly. That chooses among sets that all lack quotes, brackets,
    escapes and the characters that end a statement.
    """
    strings = [match.span() for match in _STRING.finditer(code)]
    for line in re.finditer(".+", code):  # an apostrophe in a comment misleads the first search
        strings += [match.span() for match in _STRING.finditer(code, *line.span())]
    found = []
    for match in MARKER.finditer(code):
        before, after = code[: match.start()], code[match.end() :]
        if kind == "line":
            values = limits.PLAIN
        elif kind == "sed":
            values = _choose_for_sed(code)
        elif any(start < match.start() < end for start, end in strings):
            values = limits.QUOTED
        else:
            is_in_regex = re.search(r"/[^/\s]*\Z", before) and re.match(r"[^/\s]*/", after)
            values = limits.SLASHLESS if is_in_regex else limits.ATOM
        found.append(Limit(int(match[1]), values, place))
    return found


def limit_line(line: str, place: str) -> list[Limit]:
    """The limits of the markers in a command line that a shell is certain to run."""
    if MARKER.fullmatch(line.strip()):
        return limit_all(line, limits.NOTHING, place)
    return limit_code(line, "line", place)


def _choose_for_sed(code: str) -> Values:
    if match := _SUBSTITUTION.fullmatch(code):
        pattern = f"(?!.*{re.escape(match[1])}){limits.PHRASE.pattern}"
        return Values(pattern, f"{limits.PHRASE.description} without {match[1]}")
    has_slashes = re.search(r"(?:^|[\s;{,!0-9$])[sy]?/", code)
    return limits.SLASHLESS if has_slashes else limits.PLAIN


def _find_language(name: str) -> _Language | None:
    return next((x for x in _LANGUAGES if re.fullmatch(rf"(?:{x.names})[0-9.]*", name)), None)


def _read_shell(words: Sequence[str], start: int, is_certain: bool, reading: CommandCode) -> None:
    """Read a shell's options as POSIX defines them: with -c, the first operand is the script."""
    shell = os.path.basename(words[start])
    letters = ""
    index = start + 1
    while index < len(words) and words[index].startswith(("-", "+")):
        option = words[index]
        index += 1
        if option in ("-", "--"):
            break
        if option.startswith("--"):
            index += option in _SHELL_OPTIONS_WITH_VALUE
        else:
            letters += MARKER.sub("", option)
            index += option.count("o") + option.count("O")
    place = f"among the options of {shell}"
    for option in words[start + 1 : index] if is_certain else ():
        values = limits.NOTHING if option.startswith(("-", "+")) else limits.PLAIN
        reading.limits.extend(limit_all(option, values, place))
    operand = words[index] if index < len(words) else ""
    if "c" in letters and operand:
        is_cleared = _CLEARS_VARIABLES.search(" ".join(words[: start + 1]))
        reading.scripts.append(ShellScript(index, shell, is_certain and not is_cleared))
    elif is_certain and ("s" in letters or operand in ("", "/dev/stdin")):
        reading.stdin_kinds.append("line")
    elif is_certain and (match := MARKER.match(operand)):
        reading.limits.append(Limit(int(match[1]), limits.OPERAND, place))


def _read_interpreter(
    name: str, language: _Language, words: Sequence[str], is_certain: bool, reading: CommandCode
) -> None:
    arguments = _split_arguments(language, words)
    place = f"in the code of {name}"
    for code in arguments.code:
        if is_certain and MARKER.fullmatch(code):
            reading.limits.extend(limit_all(code, limits.NOTHING, place))
        elif is_certain or not limits.QUOTED.allows(code):  # else it may be a file, as for grep
            reading.limits.extend(limit_code(code, language.kind, place))
        elif language.operand == "file":
            reading.limits.extend(limit_all(code, limits.PLAIN, place))
    if not is_certain:
        return
    operands = [] if language.operand == "data" else arguments.operands
    for match in filter(None, map(MARKER.match, operands)):
        reading.limits.append(Limit(int(match[1]), limits.OPERAND, f"among the options of {name}"))
    if arguments.reads_stdin and language.operand != "code" and not _WRAPPERS.fullmatch(name):
        reading.stdin_kinds.append(language.kind)


def _split_arguments(language: _Language, words: Sequence[str]) -> _Arguments:
    code: list[str] = []
    operands: list[str] = []
    has_file = False
    rest = list(words)
    while rest:
        word = rest.pop(0)
        option, value = _split_option(language, word)
        if option:
            value = value or (rest.pop(0) if rest else "")
            code += [value] if option in language.code.split() else []
            has_file |= option in language.file.split()
            if option in ("-c", "-m") and "python" in language.names:  # these end its options
                break
        elif word in _OPTIONS_WITH_PAIR:
            del rest[:2]
        elif word == "--" and language.operand == "file":
            has_file |= bool(rest)
            break
        elif word.startswith("-") and word != "-":
            is_long = word.startswith("--") and "=" not in word and language.operand == "file"
            if is_long and rest and re.fullmatch(r"\w+", rest[0]) and not MARKER.match(rest[0]):
                del rest[0]  # the value of an unknown option, as in `--threads 4`
        elif word:
            operands.append(word)
            if language.operand == "file":
                has_file |= word not in ("-", "/dev/stdin")
                break
    if language.operand == "code" and not code and not has_file:
        code = operands[:1]
    elif language.operand in ("rest", "later"):
        code += filter(None, [" ".join(operands[language.operand == "later" :])])
    return _Arguments(code, operands, reads_stdin=not code and not has_file)


def _split_option(language: _Language, word: str) -> tuple[str, str]:
    """The known option in a word such as `-ne` or `--eval=1`, and the value joined to it."""
    known = f"{language.code} {language.with_value} {language.file}".split()
    name, _, value = word.partition("=")
    if word in known or (name.startswith("--") and name in known):
        return name, value
    letters = re.match(r"-[A-Za-z0-9]+", MARKER.split(word)[0])
    for index, letter in enumerate(letters[0][1:] if letters else "", 2):
        if f"-{letter}" in known:
            return f"-{letter}", word[index:]
    return "", ""
