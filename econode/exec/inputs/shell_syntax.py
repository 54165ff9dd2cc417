"""Parses a shell's script by tree-sitter, and accepts only a tree that a shell would agree with.

That grammar serves editors, and misreads some scripts without reporting an error. So each token,
and each gap between tokens, must have a form that leaves no doubt.
"""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

import tree_sitter_bash
from tree_sitter import Language, Node, Parser

from econode.exec.inputs.programs import UNKNOWN

_DEPTH_MAX = 200
_UNQUOTED = r"""(?:\\.|\$(?![({\['"])|[^\\$'"`%s])*"""
_TOKENS = {
    "word": "(?!#)" + _UNQUOTED % r"\s;&|<>()",
    "regex": _UNQUOTED % r"\n",
    "extglob_pattern": "(?!#)" + _UNQUOTED % r"\s;&<>",
    "string_content": r'(?:\\.|\$(?![({\[])|[^\\$"`])*',
    "raw_string": "'[^']*'",
    "ansi_c_string": r"\$'(?:\\[^c]|[^\\'])*'",
    "comment": r"#[^\n]*",
    "variable_name": r"\w+",
    "special_variable_name": r"[-*@?$!#0_]",
    "number": r"-?[\w#@]+",
    "file_descriptor": "[0-9]+",
    "test_operator": "-[a-zA-Z]+",
    "heredoc_start": r"""(['"]?)\w[\w.-]*\1|\\\w+""",
    "heredoc_end": r"\w[\w.-]*",
}
_GAP = re.compile(r"(?:[ \t\n]|(?<=[ \t\n])\\\n|\\\n(?=[ \t]))*")
_WORDS = ("concatenation", "simple_expansion", "variable_assignment", "command_name")
_WORD_LISTS = ("command", "declaration_command", "unset_command", "array")
_LINES = ("command", "declaration_command", "unset_command", "file_redirect", "test_command")


class HereDocument(NamedTuple):
    """The positions of a here-document's delimiter and body in the script."""

    delimiter: str
    delimiter_span: tuple[int, int]
    body_span: tuple[int, int]
    is_quoted: bool


class ShellSyntax:
    """A script with its tree. A node's byte offsets are positions in `text`."""

    def __init__(self, text: str, shell: str) -> None:
        self.text = text
        self.shell = shell
        self._ascii = _mask(text)
        parser = Parser(Language(tree_sitter_bash.language()))
        self.root = parser.parse(self._ascii.encode()).root_node

    @property
    def has_dollar_quotes(self) -> bool:
        """Whether the shell is known to read `$'...'`; `sh` may be dash, which does not."""
        return any(name in self.shell for name in ("bash", "zsh", "ksh"))

    def get_text(self, node: Node) -> str:
        return self.text[node.start_byte : node.end_byte]

    def is_understood(self) -> bool:
        root = self.root
        margins = self.text[: root.start_byte] + " " + self.text[root.end_byte :]
        return not root.has_error and bool(_GAP.fullmatch(margins)) and self._is_sound(root, 0)

    def walk(self, node: Node) -> Iterator[Node]:
        """The node and all below it, in the script's order. A here-document's body is a leaf."""
        yield node
        for child in () if node.type == "heredoc_body" else node.children:
            yield from self.walk(child)

    def read_word(self, node: Node) -> str:
        """A word without its quotes, and with `UNKNOWN` before the text of each expansion."""
        text = self.get_text(node)
        if node.type in ("concatenation", "command_name"):
            return "".join(map(self.read_word, node.children))
        if node.type == "string":
            return "".join(
                self.text[before.end_byte : part.start_byte] + self._read_part(part)
                for before, part in pairwise(node.children)
            )
        if node.type in ("raw_string", "ansi_c_string"):
            return text[text.index("'") + 1 : -1]
        return UNKNOWN + text if node.children else re.sub(r"\\(.)", r"\1", text)

    def read_here_document(self, redirect: Node) -> HereDocument | None:
        """Find the body as a shell does. None if the tree has it elsewhere."""
        parts = {child.type: child for child in redirect.children}
        if not {"heredoc_start", "heredoc_body", "heredoc_end"} <= parts.keys():
            return None
        start, body = parts["heredoc_start"], parts["heredoc_body"]
        delimiter = self.get_text(start).strip("'\"\\")
        head = [x for x in redirect.children if x.end_byte <= body.start_byte and x != body]
        first = self.text.find("\n", start.end_byte) + 1
        if not first or head[-1].end_byte >= first or self.text[first : body.start_byte].strip():
            return None
        indent = r"\t*" if "<<-" in parts else ""
        last = re.compile(rf"^{indent}{re.escape(delimiter)}$", re.M).search(self.text, first)
        is_quoted = delimiter != self.get_text(start)
        if not last or last.end() != parts["heredoc_end"].end_byte:
            return None
        if not is_quoted and self.text.endswith("\\\n", 0, last.start()):
            return None
        span = (start.start_byte, start.end_byte)
        return HereDocument(delimiter, span, (first, last.start()), is_quoted)

    def _read_part(self, node: Node) -> str:
        """A part of a string. The grammar counts some spaces to the part that follows them."""
        text = self.get_text(node)
        if node.type == '"':
            return text[:-1]
        if not node.children:
            return re.sub(r'\\([$`"\\])', r"\1", text)
        expansion = text.lstrip()
        return text.removesuffix(expansion) + UNKNOWN + expansion

    def _is_sound(self, node: Node, depth: int) -> bool:
        if node.type == "heredoc_body" or (node.type == "program" and not node.children):
            return True
        if not node.children:
            return self._is_sound_token(node)
        text = self.get_text(node)
        if node.type == "heredoc_redirect" and not self.read_here_document(node):
            return False
        if node.children[0].type == "`" and not re.fullmatch(r"`(?:(?!<<)[^`\\#])*`", text.strip()):
            return False
        if depth > _DEPTH_MAX or not self._has_sound_gaps(node):
            return False
        return all(self._is_sound(child, depth + 1) for child in node.children)

    def _is_sound_token(self, node: Node) -> bool:
        text = self._ascii[node.start_byte : node.end_byte]
        if not node.is_named:  # in a string, the grammar counts spaces to the next token
            return text.strip(" \t\n") == node.type and node.type not in ("``", "$`")
        if node.type == "comment" and not re.search(
            r"(?:\A|(?<!\\)[ \t\n;])\Z", self.text[max(0, node.start_byte - 2) : node.start_byte]
        ):
            return False
        if node.type == "ansi_c_string" and "\\'" in text and not self.has_dollar_quotes:
            return False
        if node.type == "word" and node.parent and node.parent.type == "expansion":
            text = text.replace(" ", "_")
        pattern = _TOKENS.get(node.type)
        return pattern is not None and re.fullmatch(pattern, text, re.DOTALL) is not None

    def _has_sound_gaps(self, node: Node) -> bool:
        ends = [node.start_byte, *(child.end_byte for child in node.children)]
        starts = [*(child.start_byte for child in node.children), node.end_byte]
        has_spaces = node.parent and node.parent.type in ("expansion", "c_style_for_statement")
        for end, start in zip(ends, starts, strict=True):
            gap = self.text[end:start]
            if not _GAP.fullmatch(gap) or (gap and node.type in _WORDS and not has_spaces):
                return False
            if node.type in _LINES and "\n" in gap.replace("\\\n", ""):
                return False
            touches = node.type in _WORD_LISTS and not gap and node.start_byte < end < node.end_byte
            if touches and self.text[start] not in "<>&)" and self.text[end - 1] != "(":
                return False  # one word was read as two
        return True


def _mask(text: str) -> str:
    """ASCII of the same length and structure, without literals that the grammar would misread."""
    literals = {"\\ ": "..", "\\\\": "..", "$": "."}
    text = re.sub(r"\\.|\$\$|\$(?=\s)", lambda match: literals.get(match[0], match[0]), text)
    return re.sub(r"[^\0-\x7f]", "_", text)
