"""Splits a shell script into statements, and follows the variables that it assigns itself.

It runs nothing, and accepts any text. An assignment counts only where it is sure to have happened.
"""

import re
from collections.abc import Collection, Iterator
from typing import NamedTuple

_TOKEN = re.compile(
    r"""\\\n | \#[^\n]*+
    | <<-?[ \t]*+['"\\]?(?P<marker>[A-Za-z_]\w*+)['"]?
    | (?P<word>\(\([^()\n]*+\)\) | (?:
        '[^']*+'? | "(?:[^"\\]|\\.)*+"? | `[^`]*+`? | \\. | \$\{[^}]*+\}?
        | \$\((?:[^()]|\([^()]*+\)?)*+\)? | <<< | <(?!<) | [^\s;&|()<>]
    )++)
    | (?P<operator>&&|\|\||;;|[;&|()\n])""",
    re.VERBOSE | re.DOTALL,
)
_QUOTED = re.compile(r"""'([^']*+)'?|"((?:[^"\\]|\\.)*+)"?|\\(.)|([^'"\\]++)""", re.DOTALL)
_EXPANSION = re.compile(r"\\([\"\\$`])|\$\{[#!]?(\w++)\}?|\$(\w++)")
_ARITHMETIC = re.compile(r"\(\(([^)]*+)")
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*+)=")
_OPENING = frozenset({"if", "while", "until", "for", "select", "case", "{"})
_CLOSING = frozenset({"fi", "done", "esac", "}"})
_KEYWORDS = _OPENING | _CLOSING | {"then", "else", "elif", "do", "!", "time"}
_DECLARING = ("export", "local", "readonly", "declare", "typeset")
_DEPTH_MAX = 100


class ShellStatement(NamedTuple):
    """A simple command. Its `words` have no quotes, and no variables that the shell expands.

    `reads` are the inherited variables that it expands, and `exported` those that its program gets
    from the script. `document` is the text of its here-document.
    """

    words: list[str]
    reads: set[str]
    exported: frozenset[str]
    document: str = ""


def _expand(word: str, reads: set[str]) -> str:
    def drop_variable(match: re.Match[str]) -> str:
        reads.add(match[2] or match[3] or "")
        return match[1] or ""

    def unquote(match: re.Match[str]) -> str:
        if (expanded := match[2] or match[4]) is None:
            return match[1] or (match[3] or "").strip("\n")
        for expression in _ARITHMETIC.findall(expanded):
            reads.update(re.findall(r"\w+", expression))
        return _EXPANSION.sub(drop_variable, expanded)

    return _QUOTED.sub(unquote, word)


def _split(script: str) -> Iterator[tuple[list[str], str, str]]:
    """The words of each command as written, the operator after it, and its here-document."""
    words: list[str] = []
    marker = ""
    position = 0
    while token := _TOKEN.search(script, position):
        position = token.end()
        marker = token["marker"] or marker
        if token["word"]:
            words.append(token["word"])
        elif operator := token["operator"]:
            document = ""
            if marker and operator == "\n":
                end = re.compile(rf"(?m)^\t*{marker}$").search(script, position)
                document = script[position : end.start() if end else None]
                position = end.end() if end else len(script)
                marker = ""
            yield words, operator, document
            words = []
    yield words, "\n", ""


class _Blocks:
    """The assignments of each open block: by name, whether the variable is exported."""

    def __init__(self) -> None:
        self._open: list[tuple[str, dict[str, bool]]] = [("", {})]

    @property
    def assigned(self) -> dict[str, bool]:
        return self._open[-1][1]

    def enter(self, kind: str) -> None:
        if len(self._open) < _DEPTH_MAX:
            self._open.append((kind, dict(self.assigned)))

    def leave(self, *kinds: str) -> bool:
        """Close the innermost block, if it is of one of these kinds."""
        if is_open := self._open[-1][0] in kinds:
            self._open.pop()
        return is_open

    def pass_keyword(self, word: str) -> None:
        if word in _OPENING:
            self.enter("block")
        elif word in _CLOSING:
            self.leave("block")
        elif word in ("else", "elif", ";;") and self.leave("block"):
            self.enter("block")

    def pass_operator(self, operator: str) -> None:
        if operator == "(":
            self.enter("(")
        elif operator in ("&&", "||"):
            if operator == "||":
                self.leave("list")
            if self._open[-1][0] != "list":
                self.enter("list")
        elif operator != "|":
            self.leave("list")
            if operator == ")":
                self.leave("(")
            self.pass_keyword(operator)


def list_statements(script: str, names: Collection[str]) -> Iterator[ShellStatement]:
    """The statements of a script. Only the variables in `names` are followed."""
    blocks = _Blocks()
    for written, operator, document in _split(script):
        start = 0
        while start < len(written) and written[start] in _KEYWORDS:
            blocks.pass_keyword(written[start])
            start += 1
        reads: set[str] = set()
        words = [_expand(word, reads) for word in written[start:]]
        document = _expand('"' + document.replace('"', '\\"'), reads) if document else ""
        if words[:1] == ["printenv"] or (words[:1] in (["["], ["[["]) and "-v" in words):
            reads.update(words)
        assigned = blocks.assigned
        inherited = {name for name in reads if name in names and name not in assigned}
        exported = frozenset(name for name in assigned if assigned[name])
        if words or document:
            yield ShellStatement(words, inherited, exported, document)
        if start and written[start - 1] in ("for", "select"):
            words = ["read", *words[:1]]
        _assign(words, assigned, names)
        blocks.pass_operator(operator)


def _assign(words: list[str], assigned: dict[str, bool], names: Collection[str]) -> None:
    """Note a statement's lasting assignments. Those in front of a program do not last."""
    program = next((word for word in words if not _ASSIGNMENT.match(word)), "")
    is_exporting = program in ("export", "unset") or (program in _DECLARING and "-x" in words)
    if program and program not in (*_DECLARING, "read", "unset"):
        return
    for word in words:
        name, has_value, _ = word.partition("=")
        if name in names and (has_value or name in assigned or program in ("read", "unset")):
            assigned[name] = is_exporting or assigned.get(name, False)
