"""Finds the environment variables, files and modules that one source file names.

It uses patterns and no parser, so that it is quick, and serves any version of each language.
"""

import json
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from enum import Enum, auto
from typing import NamedTuple


class SourceSyntax(Enum):
    SHELL = auto()
    MAKE = auto()
    PYTHON = auto()
    NOTEBOOK = auto()
    SCRIPT = auto()
    """R, Ruby, Julia and others whose comments begin with #."""
    CONFIGURATION = auto()
    """A settings file. Its variables count, but the files that it names are not searched."""
    SIGILS = auto()
    """Perl and PHP, whose own variables look like a shell's."""
    JAVASCRIPT = auto()
    C = auto()
    """C, Go, Rust, Java and others whose comments begin with //."""
    OTHER = auto()
    """Also text of an unknown language. It counts with its comments."""


_SUFFIXES = {
    SourceSyntax.SHELL: "sh bash zsh ksh slurm sbatch",
    SourceSyntax.MAKE: "mk",
    SourceSyntax.PYTHON: "py pyx smk",
    SourceSyntax.NOTEBOOK: "ipynb",
    SourceSyntax.SCRIPT: "R r Rmd qmd rb jl awk tcl exs cmake",
    SourceSyntax.CONFIGURATION: "yaml yml toml ini cfg",
    SourceSyntax.SIGILS: "pl pm php",
    SourceSyntax.JAVASCRIPT: "js mjs cjs jsx ts mts cts tsx",
    SourceSyntax.C: "c h cc cpp cxx hpp hh cu cuh go rs java kt scala groovy nf cs swift zig",
    SourceSyntax.OTHER: "lua m f f90 F90 hs ml do",
}
SYNTAX_BY_SUFFIX = {f".{x}": syntax for syntax, words in _SUFFIXES.items() for x in words.split()}

# The patterns below are compiled on their first use. An open string or comment ends with its line
# or the text, so that none is scanned twice.
_STRING = r""""(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?"""
_LONG_STRING = r'''"""(?:[^"\\]|\\.|"(?!""))*+(?:""")?|''' + r"'''(?:[^'\\]|\\.|'(?!''))*+(?:''')?"
_DOCSTRING = rf"(?:\A(?:\s|#[^\n]*+)*+|:[ \t]*+\n\s*+)r?(?:{_LONG_STRING})"
_HASHED = rf"({_STRING})|(?<![$\\])#[^\n]*+"
_SLASHED = rf"({_STRING}|`[^`]*+`?)|(?<![\\:])//[^\n]*+|(?<!\\)/\*.*?(?:\*/|\Z)"
_COMMENTS = {
    SourceSyntax.PYTHON: rf"{_DOCSTRING}|({_LONG_STRING}|{_STRING})|#[^\n]*+",
    SourceSyntax.SCRIPT: _HASHED,
    SourceSyntax.CONFIGURATION: _HASHED,
    SourceSyntax.SIGILS: _HASHED + r"|(?m:^)[ \t]*+//[^\n]*+",
    SourceSyntax.JAVASCRIPT: _SLASHED,
    SourceSyntax.C: _SLASHED,
}
_ACCESS = r"(?i)env|decouple"
_LOOKUP = r"(?i)(?:env(?:iron)?(?:\??\.|::?|\{|[(\[]\s*:)|printenv )$"
_SETTER = r"(?i)(?:setenv|putenv|set_var|remove_var|delenv)\(\s*['\"]?$"
_ASSIGNED = r"""['"]?[\]}]?\s*=(?![=~])"""
_TOP_ASSIGNMENT = (
    r"""(?m)^(?:(?:os\.)?environ\[|process\.env[.\[]|\$?ENV[\[{]|Sys\.setenv\()['"]?(\w+)"""
    + _ASSIGNED
    + r"[^\n;]*+"
)
_DESTRUCTURED = r"\{([^{}]*+)\}\s*+=\s*+(?:process|Bun|import\.meta)\.env\b"
_FIELD = r"(?m)^[ \t]++(\w++)[ \t]*+:"
_PREFIX = r"""['"`]([A-Za-z]\w*_)(?:['"{%]|\$\{)"""
_SUFFIX = r"\.(?:" + "|".join(suffix[1:] for suffix in SYNTAX_BY_SUFFIX) + r")(?![\w.(])"
_PYTHON_IMPORT = (
    r"[\n;:][ \t]*+(?:from[ \t]++([\w.]++)[ \t]++)?import[ \t]++(\([\w\s,]*+|[\w.,* \t]++)"
)
_NAMED_MODULE = r"""(?:import_module\(|__import__\(|-m['", ])['", ]*+([\w.]++)"""
_LOADERS = (
    "subprocess",
    "system(",
    "popen(",
    "exec",
    "runpy",
    "import_",
    "importlib",
    "shell",
    "\n!",
    "\n%",
)
"""Without one of these, a script's name in Python code is only data."""
_REQUIRED = r"""(?:require\w*+|from|import)\s*+\(?\s*+['"]([\w@./-]++)|use[ \t]++([A-Z][\w:]*+)"""
_NEARBY_CHARS = 200


class Reference(NamedTuple):
    """A path or a module that a file names, and the variables that the file has set by then."""

    text: str
    assigned: frozenset[str]


def _join_cells(notebook: str) -> str:
    with suppress(ValueError, LookupError, TypeError, RecursionError):
        cells = json.loads(notebook)["cells"]
        return "\n".join("".join(x["source"]) for x in cells if x["cell_type"] == "code")
    return notebook.replace('\\"', '"')


class SourceText:
    """The text of a file that is neither a shell script nor a Makefile, without its comments."""

    def __init__(self, text: str, syntax: SourceSyntax, names: Collection[str]) -> None:
        if syntax is SourceSyntax.NOTEBOOK:
            text, syntax = _join_cells(text), SourceSyntax.PYTHON
        if syntax in _COMMENTS:
            text = re.sub(_COMMENTS[syntax], r"\1", text, flags=re.DOTALL)
        self._text = text = f"\n{text}"
        self.syntax = syntax
        self._names = [name for name in names if name in text]
        self._all_names = names
        self._assigned_at: dict[str, int] = {}
        for match in re.finditer(_TOP_ASSIGNMENT, text) if self._names else ():
            if match[1] in names:
                self._assigned_at.setdefault(match[1], match.end())

    def mentions_environment(self) -> bool:
        return bool(re.search(_ACCESS, self._text))

    def list_variables(self) -> Iterator[tuple[str, bool]]:
        """The variables that it may read, and whether that is sure.

        A string that equals a name may also be a column or a label.
        """
        text = self._text
        for name in self._names:
            end = self._assigned_at.get(name, len(text))
            for match in re.compile(rf"{name}\b").finditer(text, 0, end):
                before = text[max(0, match.start() - 20) : match.start()]
                after = text[match.end() : match.end() + 20]
                if self._is_read(before, after):
                    yield name, True
                    break
                if _is_quoted(before, after):
                    yield name, False
        if self._names and self.syntax is SourceSyntax.JAVASCRIPT:
            words = re.findall(r"\w+", " ".join(re.findall(_DESTRUCTURED, text)))
            yield from ((name, True) for name in self._names if name in words)
        yield from self._list_composed()

    def _is_read(self, before: str, after: str) -> bool:
        if re.search(_LOOKUP, before):
            return not re.match(_ASSIGNED, after)
        if self.syntax is SourceSyntax.SIGILS:
            return False
        # A shell or `expandvars` may get the string. In JavaScript, ${NAME} is the program's own.
        return before.endswith("$" if self.syntax is SourceSyntax.JAVASCRIPT else ("$", "${"))

    def _list_composed(self) -> Iterator[tuple[str, bool]]:
        """The variables whose names begin with a string, or that are fields of pydantic's."""
        text = self._text
        starts = {name[: name.index("_") + 1] for name in self._all_names if "_" in name[1:]}
        prefixes = set(re.findall(_PREFIX, text)) if any(x in text for x in starts) else set()
        yield from ((x, False) for x in self._all_names if x.startswith(tuple(prefixes)))
        if "BaseSettings" in text:
            fields = {field.upper() for field in re.findall(_FIELD, text)}
            starts = {"", *map(str.upper, re.findall(_PREFIX, text))}
            for name in self._all_names:
                if any(name.upper().removeprefix(start) in fields for start in starts):
                    yield name, True

    def _refer(self, text: str, position: int) -> Reference:
        if not self._assigned_at:
            return Reference(text, frozenset())
        assigned = (name for name, end in self._assigned_at.items() if end <= position)
        return Reference(text, frozenset(assigned))

    def list_paths(self) -> Iterator[Reference]:
        """The names of source files, as in `source("util.R")` or `#include "util.h"`."""
        if self.syntax is SourceSyntax.CONFIGURATION:
            return
        may_run = self.syntax is not SourceSyntax.PYTHON or any(x in self._text for x in _LOADERS)
        for match in re.finditer(_SUFFIX, self._text):
            if not (may_run or SYNTAX_BY_SUFFIX[match[0]] is SourceSyntax.CONFIGURATION):
                continue
            before = self._text[max(0, match.start() - _NEARBY_CHARS) : match.start()]
            stem = re.match(r"[\w./+@-]*", before[::-1])
            assert stem is not None
            yield self._refer(stem[0][::-1] + match[0], match.start())

    def list_required(self) -> Iterator[Reference]:
        """The paths that JavaScript, Ruby, Lua or Perl loads, which may lack their suffixes."""
        if self.syntax not in (SourceSyntax.PYTHON, SourceSyntax.C, SourceSyntax.CONFIGURATION):
            for match in re.finditer(_REQUIRED, self._text):
                yield self._refer(match[1] or match[2].replace("::", "/"), match.start())

    def list_modules(self) -> Iterator[Reference]:
        """The modules that Python may import. A relative one begins with dots."""
        if self.syntax not in (SourceSyntax.PYTHON, SourceSyntax.OTHER):
            return
        for match in re.finditer(_PYTHON_IMPORT, self._text):
            package = match[1] or ""
            parts = match[2].lstrip("(").split(",")
            members = [part.split()[0] for part in parts if part.strip()]
            lead = package if package.endswith(".") or not package else f"{package}."
            for member in members:
                yield self._refer(lead + member, match.end())
        if any(word in self._text for word in ("import_", "-m")):
            for match in re.finditer(_NAMED_MODULE, self._text):
                yield self._refer(f"{match[1]}.__main__", match.start())

    def list_search_folders(self) -> list[str]:
        """The strings that it may add to Python's `sys.path`."""
        lines = re.findall(r"sys\.path\b[^\n]*+", self._text)
        return re.findall(r"""['"]([\w./-]+)['"]""", "\n".join(lines))


def _is_quoted(before: str, after: str) -> bool:
    """Whether a name is a whole string, and not the target of an assignment."""
    is_string = before.rstrip("\\").endswith(("'", '"', "`")) and after.startswith((*"'\"`\\,",))
    is_target = re.search(_SETTER, before) or re.match(r"""['"][\]}]\s*=(?![=~])""", after)
    return is_string and not is_target
