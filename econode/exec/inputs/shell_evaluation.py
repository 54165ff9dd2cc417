"""Finds the placeholders whose values a shell's script would evaluate, however they are quoted.

A value is evaluated in arithmetic, as a command's or a variable's name, by `eval`, and as another
interpreter's code. It can also get there through the script's variables.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from tree_sitter import Node

from econode.exec.inputs import limits, programs
from econode.exec.inputs.limits import Limit, Values, limit_all
from econode.exec.inputs.markers import MARKER, make_marker
from econode.exec.inputs.shell_syntax import ShellSyntax

_ARITHMETIC = "in arithmetic"
_AS_NAME = "where the shell reads a variable's name"
_COMPARISONS = ("-eq", "-ne", "-lt", "-le", "-gt", "-ge")
_NUMERIC_COMMANDS = ("let", "integer", "shift", "exit", "return")
_NAMING_COMMANDS = ("read", "mapfile", "readarray", "getopts", "wait", "compgen", "complete")
_NUMERIC_VARIABLES = ("RANDOM", "SRANDOM", "SECONDS", "OPTIND", "HISTCMD")
_CODE_VARIABLES = ("PS4", "ENV", "BASH_ENV", "PROMPT_COMMAND")
_JOINED = ("pipeline", "redirected_statement", "heredoc_redirect", "subshell")
_SLICE = re.compile(r"\$\{[\w@*]+(?:\[[^\]]*\])?:(?![-+=?])")
_REFERENCE = re.compile(r"\$\{?!?([A-Za-z_]\w*|[0-9@*])", re.ASCII)
_NAME = re.compile(r"(?<![\w#])(?<!#\{)[A-Za-z_]\w*|(?<=[${])[0-9@*]", re.ASCII)
_FILLED_BY_SHELL = re.compile(r"[0-9@*_]|REPLY|OPTARG|MAPFILE|BASH_REMATCH")


def is_arithmetic(node: Node) -> bool:
    """Whether a node is an arithmetic expression, an array's element, or a string's slice."""
    if node.type in ("arithmetic_expansion", "subscript"):
        return True
    if node.type == "expansion":
        return _SLICE.match((node.text or b"").decode()) is not None
    if node.type == "compound_statement":
        return node.children[0].type == "(("
    is_in_loop = node.parent is not None and node.parent.type == "c_style_for_statement"
    return is_in_loop and node.type not in ("do_group", "compound_statement")


def limit_evaluated(syntax: ShellSyntax) -> list[Limit]:
    """The limits of the markers in an understood script."""
    finder = _Finder(syntax)
    for node in syntax.walk(syntax.root):
        finder.inspect(node)
    finder.follow_variables()
    if re.search("[zk]sh", syntax.shell):  # they evaluate subscripts in many more places
        finder.limits += limit_all(syntax.text, limits.INERT, f"in a script of {syntax.shell}")
    return finder.limits


class _Finder:
    """Collects the limits of markers, and the variables that the script evaluates."""

    def __init__(self, syntax: ShellSyntax) -> None:
        self._syntax = syntax
        self._has_maps = re.search(r"\b(declare|local|typeset) +-\w*A", syntax.text) is not None
        self._assigned: dict[str, list[str]] = {}
        """The text of everything that may become each variable's value."""
        self._evaluated = [(name, limits.DIGITS, _ARITHMETIC) for name in _NUMERIC_VARIABLES]
        self._evaluated += [(name, limits.PLAIN, "as code") for name in _CODE_VARIABLES]
        self.limits: list[Limit] = []

    def inspect(self, node: Node) -> None:
        text = self._syntax.get_text(node)
        if is_arithmetic(node):
            self._note_arithmetic(node, is_key=node.type == "subscript")
        elif node.type == "command":
            self._inspect_command(node)
        elif node.type == "test_command":
            self._inspect_test(node)
        elif node.type in ("declaration_command", "unset_command"):
            self._inspect_declaration(node)
        elif node.type in ("variable_assignment", "for_statement"):
            self._inspect_assignment(node)
        elif node.type == "expansion" and re.match(r"\$\{!|.*@P\}", text):
            self._note(text, limits.INERT, _AS_NAME)
        elif node.type == "file_redirect" and re.match(r"[0-9]*[<>]&", text):
            for target in node.children_by_field_name("destination")[:1]:  # bash expands it twice
                self._note(self._syntax.get_text(target), limits.PLAIN, "behind `>&`")
        elif node.type == "heredoc_body":
            self._inspect_body(text)

    def follow_variables(self) -> None:
        """Limit the markers whose values may reach an evaluated variable."""
        seen = set()
        while self._evaluated:
            name, values, place = entry = self._evaluated.pop()
            if entry in seen:
                continue
            seen.add(entry)
            sources = self._assigned.get("@" if _FILLED_BY_SHELL.fullmatch(name) else name, [])
            for source in sources:
                is_copy = len(sources) == 1 and re.fullmatch(r"""["']?\$?\w+["']?""", source)
                narrowed = limits.INERT if values is limits.DIGITS and not is_copy else values
                self.limits += limit_all(source, narrowed, f"in a variable that is used {place}")
                self._evaluated += [(x, narrowed, place) for x in _REFERENCE.findall(source)]

    def _note(self, text: str, values: Values, place: str) -> None:
        """Limit the markers in `text`, and the variables to which it refers."""
        self.limits += limit_all(text, values, place)
        self._note_variables(text, values, place)

    def _note_variables(self, text: str, values: Values, place: str) -> None:
        self._evaluated += [(name, values, place) for name in _REFERENCE.findall(text)]

    def _note_arithmetic(self, node: Node, is_key: bool = False) -> None:
        text = self._syntax.get_text(node)
        if node.type == "command_substitution":  # its output is evaluated, and may be the value
            self._note(text, limits.INERT, _ARITHMETIC)
        elif node.type == "expansion" and not re.fullmatch(r"\$\{\w+\}", text):
            operands = text[match.end() :] if (match := _SLICE.match(text)) else text
            self.limits += limit_all(operands, limits.DIGITS, _ARITHMETIC)
            names = [] if text.startswith("${#") else _list_names(operands)
            self._evaluated += [(name, limits.INERT, _ARITHMETIC) for name in names]
        elif node.children and node.type not in ("simple_expansion", "expansion"):
            for child in node.children[node.type == "subscript" :]:
                self._note_arithmetic(child, is_key)
        else:
            has_base = "#" in self._syntax.text[max(0, node.start_byte - 1) : node.end_byte]
            values = limits.DIGITS if has_base else limits.INTEGER
            is_name = is_key and self._has_maps
            self.limits += limit_all(text, limits.PLAIN if is_name else values, _ARITHMETIC)
            indirect = limits.INERT if is_name else limits.DIGITS
            self._evaluated += [(name, indirect, _ARITHMETIC) for name in _list_names(text)]

    def _inspect_body(self, body: str) -> None:
        """Note the variables in a here-document's substitutions, which the tree does not show."""
        for expression in re.findall(r"\$(?:\(\(|\[|\{\w+[\[:]).*", body):
            self._evaluated += [(x, limits.INERT, _ARITHMETIC) for x in _list_names(expression)]
        for command in re.findall(r"\$\((?!\()[^)]*|`[^`]*`", body):
            runs_code = re.search(r"eval| -[ce] ", command)
            rest = command if runs_code else re.sub(r' "\$\{?\w+\}?"', "", command)
            self._note_variables(rest, limits.PLAIN, "in a here-document's substitution")

    def _inspect_assignment(self, node: Node) -> None:
        target = node.child_by_field_name("name") or node.child_by_field_name("variable")
        name = self._syntax.get_text(target).partition("[")[0] if target else ""
        values = node.children_by_field_name("value")
        self._assigned.setdefault(name, []).extend(map(self._syntax.get_text, values))
        if node.type == "for_statement" and not values:
            self._assigned[name].append("$@")
        for element in (x for value in values if value.type == "array" for x in value.children):
            if key := re.match(r"\[(.*)\]\+?=", self._syntax.get_text(element), re.DOTALL):
                self._note(key[1], limits.PLAIN if self._has_maps else limits.DIGITS, _ARITHMETIC)

    def _inspect_declaration(self, node: Node) -> None:
        words = [self._syntax.get_text(child) for child in node.named_children]
        options = "".join(word for word in words if word.startswith("-"))
        for child, word in zip(node.named_children, words, strict=True):
            name, _, value = word.replace("\\", "").partition("=")
            if "i" in options or "n" in options:
                values = limits.DIGITS if "i" in options else limits.INERT
                self._evaluated.append((name, values, _ARITHMETIC))
            if child.type != "variable_assignment":
                self._assigned.setdefault(name.strip("\"'"), []).append(value)
                self._note(name, limits.INERT, _AS_NAME)
            may_be_array = "a" in options.lower() or f"{name}=(" in self._syntax.text
            if may_be_array and not value.startswith("("):  # bash parses a value such as "(a b)"
                self._note(value, limits.INERT, "in the declaration of an array")

    def _inspect_test(self, node: Node) -> None:
        operands = list(_list_operands(node))
        for left, right in pairwise(operands):
            before, after = self._syntax.get_text(left), self._syntax.get_text(right)
            if operands[0].type == "[[" and (before in _COMPARISONS or after in _COMPARISONS):
                self._note_arithmetic(left if after in _COMPARISONS else right)
        self._inspect_test_words([self._syntax.read_word(operand) for operand in operands])

    def _inspect_test_words(self, words: Sequence[str]) -> None:
        for before, word in pairwise(words):
            if before in ("-v", "-R") or MARKER.fullmatch(before):
                self._note(word, limits.INERT, _AS_NAME)

    def _inspect_command(self, node: Node) -> None:
        parts = [*node.children_by_field_name("name"), *node.children_by_field_name("argument")]
        if statement := _find_redirection(node):
            for redirect in statement.children_by_field_name("redirect"):  # as in `a >b c`
                parts += redirect.children_by_field_name("destination")[1:]
                parts += redirect.children_by_field_name("argument")
        words = [self._syntax.read_word(part) for part in parts]
        if not words:
            return
        self._assigned.setdefault("@", []).extend(self._list_parameters(words))
        name = words[words[0] in ("command", "builtin") and len(words) > 1]
        if not re.match(r"[^\0]*/|\0\$\{?\w+\}?/", name):  # a path is never a builtin
            self._note(name, limits.PLAIN, "as a command's name")
        is_prefix = words[0].startswith(programs.UNKNOWN) and words[1:2] == ["eval"]
        start = 1 if is_prefix else programs.find_program(words)
        if start < len(words):
            builtin = words[start].partition(programs.UNKNOWN)[0]  # a variable may be empty
            self._inspect_builtin(builtin, words[start + 1 :], parts[start + 1 :])
        reading = programs.read_command(words)
        self.limits += reading.limits
        self._inspect_variables_in_code(words)
        for script in reading.scripts:
            place = f"in the script of an inner {script.shell}"
            self.limits += programs.limit_line(words[script.position], place)
        for kind in reading.stdin_kinds:
            self._inspect_stdin(node, kind)

    def _list_parameters(self, words: Sequence[str]) -> Sequence[str]:
        """The words of a command that become positional parameters."""
        name = re.escape(words[0])
        is_function = re.search(rf"(?<![\w-]){name}\s*\(\)|function\s+{name}", self._syntax.text)
        return words[1:] if is_function or words[0] == "set" else []

    def _inspect_variables_in_code(self, words: Sequence[str]) -> None:
        """Find the variables that the shell expands into another interpreter's code."""
        expansion = re.compile(programs.UNKNOWN + _REFERENCE.pattern, re.ASCII)
        for name in {name for word in words[1:] for name in expansion.findall(word)}:
            marker = f" {make_marker(0)} "
            reference = re.compile(rf"{programs.UNKNOWN}\$\{{?{re.escape(name)}(?a:\b|(?<=\W))\}}?")
            probe = [words[0], *(reference.sub(marker, MARKER.sub("x", x)) for x in words[1:])]
            reading = programs.read_command(probe)
            is_in_script = any(marker in probe[script.position] for script in reading.scripts)
            if is_in_script or reading.limits:
                self._evaluated.append((name, limits.PLAIN, "as code"))

    def _inspect_builtin(self, name: str, words: Sequence[str], parts: Sequence[Node]) -> None:
        line = " ".join(words)
        if name in ("eval", "trap", "alias"):
            self.limits += programs.limit_line(line, f"in the code of `{name}`")
            self._note_variables(line, limits.PLAIN, "as code")
        elif name in _NUMERIC_COMMANDS:
            for part in parts:
                self._note_arithmetic(part)
        elif name in ("test", "["):
            self._inspect_test_words(words)
        elif name in (*_NAMING_COMMANDS, "declare", "typeset", "local", "export", "unset"):
            self._note(line, limits.PLAIN, _AS_NAME)
            if "-i" in words:
                self._evaluated += [(x, limits.INERT, _ARITHMETIC) for x in _list_names(line)]
            for variable in ("@", *words):  # its input may come from anywhere in the script
                self._assigned.setdefault(variable, []).append(self._syntax.text)
        elif name == "printf":
            self._inspect_printf(list(words))
        elif name in (".", "source", "sh", "bash") and line.startswith(f"{programs.UNKNOWN}<("):
            self._note(words[0], limits.PLAIN, "in code that a shell reads")

    def _inspect_printf(self, words: list[str]) -> None:
        if words and words[0].startswith("-v"):
            variable = words.pop(0)[2:] or (words.pop(0) if words else "")
            self._note(variable, limits.PLAIN, _AS_NAME)
            self._assigned.setdefault(variable, []).append(" ".join(words))
        template = "".join(words[1:2] if words[:1] == ["--"] else words[:1])
        self.limits += limit_all(template, limits.FORMAT, "in the format of `printf`")

    def _inspect_stdin(self, command: Node, kind: str) -> None:
        """Limit what a pipe, a here-document or a here-string gives to an interpreter as code."""
        place = "in code that an interpreter reads"
        top = command
        while top.parent is not None and (top.parent.type in _JOINED or _find_redirection(top)):
            top = top.parent
        for node in self._syntax.walk(top):
            text = self._syntax.get_text(node)
            if node.type == "heredoc_body":
                self.limits += programs.limit_code(text, kind, place)
                self._note_variables(text, limits.PLAIN, "as code")
            elif node.type == "herestring_redirect":
                self._note(text, limits.PLAIN, place)
            elif node.type == "pipeline" and node.end_byte >= command.end_byte:
                earlier = self._syntax.text[node.start_byte : command.start_byte]
                if re.search(r"\b(echo|printf|yes)\b", earlier):
                    self._note(earlier, limits.PLAIN, place)


def _find_redirection(node: Node) -> Node | None:
    """The statement with a command's redirections. In `a && b >c`, the tree gives them the list."""
    while (parent := node.parent) is not None:
        if parent.type == "redirected_statement":
            return parent
        if parent.type not in ("list", "pipeline", "negated_command") or node.next_named_sibling:
            break
        node = parent
    return None


def _list_names(arithmetic: str) -> list[str]:
    """The variables that an arithmetic expression reads, with or without a dollar."""
    return _NAME.findall(arithmetic)


def _list_operands(node: Node) -> Iterator[Node]:
    """The words and operators of a test in their order, since the tree's grouping is unreliable."""
    for child in node.children:
        if child.type.endswith("_expression"):
            yield from _list_operands(child)
        else:
            yield child
