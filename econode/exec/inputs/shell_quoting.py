"""Chooses how each placeholder of a shell's script is written.

Where the quoting is certain, the script refers to the value's variable, whose content a shell
neither splits nor runs. Anywhere else the value's own text is filled in, and must be plain.
"""

import re
from typing import NamedTuple

from tree_sitter import Node

from econode.exec.inputs import limits
from econode.exec.inputs.limits import Limit, Values
from econode.exec.inputs.markers import MARKER
from econode.exec.inputs.shell_evaluation import is_arithmetic, limit_evaluated
from econode.exec.inputs.shell_syntax import HereDocument, ShellSyntax

_BARE = "${%s}"
_QUOTED = '"${%s}"'
_CONTAINERS = re.compile(
    "program|list|pipeline|subshell|(negated_|declaration_|test_)?command|command_name|do_group"
    "|(redirected|compound|if|while|for|c_style_for|case)_statement|(elif|else)_clause|case_item"
    "|function_definition|(file|herestring|heredoc)_redirect|variable_assignments?|array"
    "|concatenation|(unary|binary|parenthesized)_expression|simple_expansion|translated_string"
)
"""The nodes that leave the quoting as it is."""
_WORD_OPERATOR = re.compile(r"\$\{\w+(?::?[-+]|##?|%%?|//?)[^'\\`]*", re.DOTALL)
"""Matches an expansion whose operand is an ordinary word, as in `${x:-word}` and `${x%word}`."""
_HARMLESS_IN_BODY = re.compile(r"\\.|\$\{\w+\}|\$\([\w \t./%+:|-]*\)", re.DOTALL)
_SEQUENCE = re.compile(r"\{[\w-]+\.\.[\w.-]+\}")


class Rewriting(NamedTuple):
    """A script with markers, and how to replace them."""

    text: str
    references: dict[int, str]
    """By marker: the text around its variable's name, `%s`. Empty to keep the placeholder.
    Any other marker is replaced by its value."""
    limits: list[Limit]


def rewrite_script(text: str, shell: str, gets_variables: bool) -> Rewriting:
    syntax = ShellSyntax(text, shell)
    writer = _Writer(syntax)
    if not syntax.is_understood():
        writer.fill_text(0, len(text), "in a script whose syntax Econode cannot follow")
        return Rewriting(text, writer.references, writer.limits)
    evaluated = limit_evaluated(syntax)
    if gets_variables:
        writer.visit(syntax.root, _QUOTED)
    else:
        writer.fill_text(0, len(text), "in the script of a shell that may not get the variables")
    return Rewriting(writer.edit_text(), writer.references, [*evaluated, *writer.limits])


class _Writer:
    """Collects the reference or the limit of each marker."""

    def __init__(self, syntax: ShellSyntax) -> None:
        self._syntax = syntax
        self._text = syntax.text
        self._edits: list[tuple[int, int, str]] = []
        self.references: dict[int, str] = {}
        self.limits: list[Limit] = []

    def edit_text(self) -> str:
        text = self._text
        for start, end, replacement in sorted(self._edits, reverse=True):
            text = text[:start] + replacement + text[end:]
        return text

    def visit(self, node: Node, reference: str) -> None:
        """`reference` is right for a marker that stands in this node without further quotes."""
        kind, text = node.type, self._syntax.get_text(node)
        if not MARKER.search(text):
            return
        if kind == "concatenation" and any(map(MARKER.search, _SEQUENCE.findall(text))):
            self._fill_sequence(node, reference)
        elif is_arithmetic(node):
            self._fill_arithmetic(node)
        elif kind == "heredoc_body":
            assert node.parent is not None
            document = self._syntax.read_here_document(node.parent)
            assert document is not None
            self._fill_here_document(document)
        elif (found := self._choose_for_token(node, reference)) is not None:
            self._refer(node.start_byte, node.end_byte, found)
        elif found := self._choose_for_children(node, reference):
            for child in node.children:
                self.visit(child, found)
        else:
            self.fill_text(node.start_byte, node.end_byte, f"in `{MARKER.sub('…', text)[:40]}`")

    def fill_text(self, start: int, end: int, place: str, values: Values = limits.PLAIN) -> None:
        """Let each marker in this range be replaced by its value, which must be in `values`."""
        delimiters = re.findall(r"""(?<!<)<<-?[ \t]*['"\\]?([\w.-]+)""", self._text)
        for match in self._find_active(start, end):
            line = self._text[: match.start()].rpartition("\n")[2]
            extends_name = re.search(r"\$[A-Za-z_]\w*\Z", line)
            names_delimiter = any(match[0] in delimiter for delimiter in delimiters)
            allowed = limits.NOTHING if extends_name or names_delimiter else values
            if allowed is limits.PLAIN:
                is_in_arithmetic = line.count("((") > line.count("))")
                allowed = limits.DIGITS if is_in_arithmetic else allowed.without(delimiters)
            self.limits.append(Limit(int(match[1]), allowed, place))

    def _find_active(self, start: int, end: int) -> list[re.Match[str]]:
        """The markers in a range. One behind a backslash is left out, and keeps its placeholder."""
        active = []
        for match in MARKER.finditer(self._text, start, end):
            before = self._text[: match.start()]
            if (len(before) - len(before.rstrip("\\"))) % 2:
                self.references[int(match[1])] = ""
            else:
                active.append(match)
        return active

    def _refer(self, start: int, end: int, reference: str) -> None:
        self.references |= {int(match[1]): reference for match in self._find_active(start, end)}

    def _choose_for_token(self, node: Node, reference: str) -> str | None:
        if node.type == "variable_name":  # as in `$name{}`
            return reference if node.parent and node.parent.type == "simple_expansion" else None
        if node.type == "ansi_c_string":
            return f"'{_QUOTED}$'" if self._syntax.has_dollar_quotes else None
        by_type = {"comment": "", "raw_string": f"'{_QUOTED}'", "string_content": _BARE}
        is_word = node.type in ("word", "regex", "extglob_pattern")
        return reference if is_word else by_type.get(node.type)

    def _choose_for_children(self, node: Node, reference: str) -> str | None:
        if node.type == "string":
            return _BARE
        if node.type in ("command_substitution", "process_substitution"):
            return _QUOTED
        if node.type == "expansion":
            return _QUOTED if _WORD_OPERATOR.fullmatch(self._syntax.get_text(node)) else None
        return reference if _CONTAINERS.fullmatch(node.type) else None

    def _fill_sequence(self, word: Node, reference: str) -> None:
        """A shell expands `{1..9}` before it reads any variable."""
        for child in word.children:
            if child.type == "word" and ".." in self._syntax.get_text(child):
                self.fill_text(child.start_byte, child.end_byte, "in a sequence", limits.DIGITS)
            else:
                self.visit(child, reference)

    def _fill_arithmetic(self, node: Node) -> None:
        if node.type == "command_substitution":
            self.visit(node, _QUOTED)
        elif node.children:
            for child in node.children:
                self._fill_arithmetic(child)
        else:  # `limit_evaluated` knows which numbers fit
            self.fill_text(node.start_byte, node.end_byte, "in arithmetic", limits.QUOTED)

    def _fill_here_document(self, document: HereDocument) -> None:
        start, end = document.body_span
        body = self._text[start:end]
        if document.is_quoted:  # remove the quotes, so that the shell expands our references
            self._edits.append((*document.delimiter_span, document.delimiter))
            self._edits.append((start, end, re.sub(r"[\\$`]", r"\\\g<0>", body)))
            self._refer(start, end, _BARE)
            return
        rest = _HARMLESS_IN_BODY.sub(lambda x: x[0] if MARKER.search(x[0]) else "", body)
        if re.search(r"`|\$[({\[]", rest):
            self.fill_text(start, end, "in a here-document with substitutions")
        else:
            self._refer(start, end, _BARE)
