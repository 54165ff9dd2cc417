"""Finds the environment variables that a command may read, from the code that it names or imports.

Nothing is run. The search covers the project's own files, and not its installed packages.
"""

import os
import re
from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from econode.project.code_files import CodeFiles, is_program
from econode.project.shell_statements import list_statements
from econode.project.source_names import SYNTAX_BY_SUFFIX, SourceSyntax, SourceText

_SHELLS = frozenset({"sh", "bash", "dash", "zsh", "ksh", "source", "."})
_INERT = frozenset(
    {"echo", "printf", "ls", "rm", "wc", "grep", "sed", "gzip", "chmod", "ruff", "["}
)
"""Programs that run neither the files nor the text that they are given."""
_MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
_TESTS = ("test*.py", "*_test.py", "conftest.py")
_JAVA = ("*.java", "*.kt", "*.scala")
_SOURCES_BY_TOOL = {
    **dict.fromkeys(("pytest", "unittest", "tox", "nox"), _TESTS),
    **dict.fromkeys(("jest", "vitest", "mocha", "--test"), ("*.test.[jt]s", "*.spec.[jt]s")),
    **dict.fromkeys(("mvn", "mvnw", "gradle", "gradlew", "sbt", "java"), _JAVA),
    **dict.fromkeys(("cargo", "rustc"), ("*.rs",)),
    "go": ("*.go",),
    "dotnet": ("*.cs",),
    "cmake": ("CMakeLists.txt", "*.c", "*.cc", "*.cpp"),
    "snakemake": ("Snakefile", "*.smk"),
    "just": ("[Jj]ustfile",),
}
"""The files that a tool finds by itself, in the folders that it is given or in the current one."""
_SYNTAX_BY_NAME = {
    **dict.fromkeys(_MAKEFILES, SourceSyntax.MAKE),
    **dict.fromkeys(("justfile", "Justfile", "CMakeLists.txt"), SourceSyntax.SCRIPT),
    "Snakefile": SourceSyntax.PYTHON,
}
_SYNTAX_BY_PROGRAM = {
    **dict.fromkeys(_SHELLS, SourceSyntax.SHELL),
    **dict.fromkeys(("perl", "php"), SourceSyntax.SIGILS),
    **dict.fromkeys(("Rscript", "ruby", "julia"), SourceSyntax.SCRIPT),
    **dict.fromkeys(("node", "deno", "bun"), SourceSyntax.JAVASCRIPT),
    "python": SourceSyntax.PYTHON,
}
_PACKAGE_RUNNERS = frozenset({"npm", "pnpm", "yarn", "bun"})
_IMPLIED_SUFFIXES = ("", ".js", ".ts", ".mjs", ".cjs", ".tsx", "/index.js", "/index.ts")
_COMPILED_SUFFIXES = (".c", ".cc", ".cpp", ".cu")
_STEP_BYTES = 64
"""Bytes charged to the search's limit for each word or import, which may need a disk lookup."""
_STATEMENT_BYTES = 512
_THE_COMMAND = "the command"


class _Context(NamedTuple):
    """A text's working `folder`, the `file` that has it, and the variables that were set for it."""

    folder: str
    file: str = ""
    assigned: frozenset[str] = frozenset()

    @property
    def folders(self) -> tuple[str, ...]:
        return (self.folder, os.path.dirname(self.file)) if self.file else (self.folder,)

    def add(self, assigned: Collection[str]) -> "_Context":
        return self._replace(assigned=self.assigned.union(assigned)) if assigned else self


class VariableSearch:
    """Looks for `names` in commands that start in `folder`, and in the files below `roots`."""

    def __init__(self, names: Collection[str], folder: str, roots: Sequence[str]) -> None:
        self._names = frozenset(names)
        self._folder = folder
        self.files = CodeFiles(roots)
        python_path = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
        tops = [*python_path, folder, "src", roots[0], f"{roots[0]}/src"]
        self._tops = dict.fromkeys(os.path.normpath(os.path.join(folder, top)) for top in tops)
        self._sure: dict[str, str] = {}
        self._quoted: dict[str, str] = {}
        self._mentions_environment = False
        self._seen: set[object] = set()
        self._waiting: deque[Callable[[], None]] = deque()

    def find(self, commands: Iterable[Sequence[str]]) -> dict[str, str]:
        """Each variable that is named, with the first file that names it."""
        for argv in commands:
            self._search_command(list(argv), _Context(self._folder))
            while self._waiting:
                self._waiting.popleft()()
        found = (self._quoted if self._mentions_environment else {}) | self._sure
        return {
            name: os.path.relpath(file, self._folder) if file else _THE_COMMAND
            for name, file in sorted(found.items())
        }

    def _is_new(self, *key: object) -> bool:
        is_new = key not in self._seen
        self._seen.add(key)
        return is_new and self.files.charge(_STEP_BYTES)

    def _note(self, name: str, context: _Context, is_sure: bool = True) -> None:
        if name not in context.assigned:
            (self._sure if is_sure else self._quoted).setdefault(name, context.file)

    # --- texts and files --------------------------------------------------------------------------

    def _add_text(self, text: str, syntax: SourceSyntax, context: _Context) -> None:
        if self._is_new(text, syntax, context) and self.files.charge(len(text)):
            self._waiting.append(partial(self._search_text, text, syntax, context))

    def _add_files(
        self, paths: Iterable[str], context: _Context, syntax: SourceSyntax | None = None
    ) -> None:
        for path in paths:
            if self._is_new(path, context.folder, context.assigned, syntax):
                self._waiting.append(partial(self._open, context._replace(file=path), syntax))

    def _open(self, context: _Context, implied: SourceSyntax | None) -> None:
        stem, suffix = os.path.splitext(context.file)
        syntax = _SYNTAX_BY_NAME.get(os.path.basename(context.file))
        syntax = syntax or SYNTAX_BY_SUFFIX.get(suffix) or implied
        content = self.files.read(context.file, is_source=syntax is not None)
        if is_program(content):
            self._search_program(content, context)
        elif content and self.files.charge(len(content)):
            text = content.decode("utf-8-sig", "replace").replace("\r\n", "\n")
            interpreter = re.findall(r"[A-Za-z]+", text[:200].partition("\n")[0])
            self._search_text(
                text, syntax or _find_syntax(interpreter) or SourceSyntax.OTHER, context
            )
        if suffix in (".h", ".hpp", ".hh", ".cuh"):
            self._add_compiled(stem, context)

    def _add_compiled(self, stem: str, context: _Context) -> None:
        for suffix in _COMPILED_SUFFIXES:
            self._add_files(self.files.find(stem + suffix, context.folders), context)

    def _search_program(self, content: bytes, context: _Context) -> None:
        # Go and Rust store their strings without a separator, so a short name occurs by chance.
        is_joined = b"Go build" in content or b"/rustc/" in content
        for name in self._names:
            word = name.encode()
            if is_joined and len(word) > 3 and name.isupper():
                is_named = word in content
            else:
                is_named = re.search(rb"%b(?<!\w%b)\0" % (word, word), content) is not None
                is_named = is_named and b"getenv" in content
            if is_named:
                self._note(name, context)

    def _search_text(self, text: str, syntax: SourceSyntax, context: _Context) -> None:
        if syntax is SourceSyntax.MAKE:
            from econode.project.makefiles import to_shell  # most commands need none

            self._search_shell(to_shell(text, self._names), context)
        elif syntax is SourceSyntax.SHELL:
            self._search_shell(text, context)
        else:
            self._search_source(SourceText(text, syntax, self._names), context)

    def _search_source(self, source: SourceText, context: _Context) -> None:
        self._mentions_environment = self._mentions_environment or source.mentions_environment()
        for name, is_sure in source.list_variables():
            self._note(name, context, is_sure)
        folders = context.folders[::-1]
        wider = (*folders, *(f"{context.folder}/{x}" for x in ("include", "src", "lib")))
        for path, assigned in source.list_paths():
            if self._is_new(path, folders, assigned, context.assigned):
                self._add_files(self.files.find(path, wider), context.add(assigned))
        suffixes = (*_IMPLIED_SUFFIXES, os.path.splitext(context.file)[1], ".pm")
        for path, assigned in source.list_required():
            is_package = source.syntax is SourceSyntax.JAVASCRIPT and not path.startswith(".")
            if not is_package and self._is_new(path, folders, assigned, context.assigned, "module"):
                for suffix in suffixes:  # TypeScript imports x.ts as x.js
                    found = self.files.find(path.removesuffix(".js") + suffix, wider)
                    self._add_files(found, context.add(assigned))
        if added := source.list_search_folders():
            bases = (*folders, os.path.dirname(folders[0]))
            tops = (os.path.normpath(os.path.join(x, y)) for x in bases for y in added[:8])
            self._tops |= dict.fromkeys(filter(self.files.list_folder, tops))
        for module, assigned in source.list_modules():
            self._add_module(module, context.add(assigned))

    def _add_module(self, module: str, context: _Context) -> None:
        here = context.folders[-1]
        if not self._is_new(module, here, context.folder, context.assigned):
            return
        if dots := len(module) - len(module.lstrip(".")):
            tops = [os.path.normpath(here + "/.." * (dots - 1))]
            self._add_files(self.files.find("__init__.py", tops), context)
        else:
            tops = [here, context.folder, *self._tops, os.path.dirname(here)]
            if "__init__.py" in self.files.list_folder(here):  # a package's own modules come last
                tops.append(tops.pop(0))
        self._add_files(self.files.find_module(module, tops), context)

    # --- commands ---------------------------------------------------------------------------------

    def _search_shell(self, script: str, context: _Context) -> None:
        first_folder = context.folder
        for words, reads, exported, document in list_statements(script, self._names):
            if not self.files.charge(_STATEMENT_BYTES):
                return
            for name in reads:
                self._note(name, context)
            if words[:1] in (["cd"], ["pushd"]):
                context = self._enter(_find_path(words[-1]), context, first_folder)
            inner = context.add(exported)
            for word in words:
                if nested := re.search(r"(?s)(?:\$\(|`)(.*)", word):
                    self._add_text(nested[1], SourceSyntax.SHELL, inner)
            self._search_command(words, inner)
            if first_folder != context.folder:  # the `cd` may have been that of a subshell
                self._search_command(words, inner._replace(folder=first_folder))
            if document:
                self._add_text(document, _find_syntax(words) or SourceSyntax.OTHER, inner)

    def _enter(self, name: str, context: _Context, *others: str) -> _Context:
        for base in (*context.folders, *others):
            for relative in (name, name.lstrip("/")):
                if self.files.list_folder(folder := os.path.normpath(os.path.join(base, relative))):
                    return context._replace(folder=folder)
        return context

    def _search_command(self, words: list[str], context: _Context) -> None:
        if not words or os.path.basename(words[0]) in _INERT:
            return
        context = context.add(self._list_assigned(words))
        syntax = None
        for index, (previous, word) in enumerate(zip(["", *words], words, strict=False)):
            program = os.path.basename(word)
            if previous == "printenv" and word in self._names:
                self._note(word, context)
            if syntax and re.fullmatch(r"-[a-z]*[cep]|--eval", previous):
                self._add_text(word, syntax, context)
            elif previous == "-m":
                self._add_module(f"{word}.__main__", context._replace(file=""))
            elif self._is_new(word, context, syntax):
                self._add_operand(word, context, syntax if _find_syntax([previous]) else None)
            if word != "." or not index:
                syntax = _find_syntax([word]) or syntax
            is_tool = program in (*_SOURCES_BY_TOOL, *_PACKAGE_RUNNERS, "make", "gmake")
            if is_tool and self.files.charge(len(words) * _STEP_BYTES):
                self._add_tool(program, words[index + 1 :], context)
        self._add_entry_point(next((x for x in words if "=" not in x), ""), context)

    def _list_assigned(self, words: list[str]) -> set[str]:
        """The variables that a command sets or removes for its program, as `env` and `make` do."""
        assigned = set()
        takes_any = False
        for previous, word in zip(["", *words], words, strict=False):
            name, has_value, _ = word.partition("=")
            if has_value or previous in ("-u", "--unset"):
                assigned.add(name)
            elif os.path.basename(word) in ("make", "gmake"):
                takes_any = True
            elif not (takes_any or word.startswith("-") or os.path.basename(word) == "env"):
                break
        return assigned & self._names

    def _add_operand(self, word: str, context: _Context, syntax: SourceSyntax | None) -> None:
        """`syntax` is that of the interpreter which gets the word as its script."""
        name = _find_path(word)
        if name.endswith(".o"):
            self._add_compiled(name.removesuffix(".o"), context)
        paths = self.files.find(name, context.folders)
        if syntax and not paths:  # a folder, or a script without its suffix
            for suffix in ("/__main__.py", *_IMPLIED_SUFFIXES):
                paths += self.files.find(name + suffix, context.folders)
        self._add_files(paths, context, syntax)
        for path in paths:
            if path.endswith(".py"):
                self._tops.setdefault(os.path.dirname(path))
        if application := re.fullmatch(r"([\w.]+):\w+", word):  # as uvicorn takes it
            self._add_module(application[1], context)
        elif not paths and re.search(r"[\s(\[{]", word):
            self._add_text(word, SourceSyntax.OTHER, context)

    def _add_tool(self, program: str, arguments: list[str], context: _Context) -> None:
        values = dict(pairwise(arguments))
        if program in _PACKAGE_RUNNERS:
            self._add_scripts(arguments, context)
        elif program in _SOURCES_BY_TOOL:
            paths = [os.path.normpath(os.path.join(context.folder, x)) for x in arguments]
            patterns = _SOURCES_BY_TOOL[program]
            tops = [context.folder]
            if patterns is _TESTS:
                files = [x.partition("::")[0] for x in paths if re.search(r"\.py(::|$)", x)]
                tops = [x for x in paths if self.files.list_folder(x)] or tops * (not files)
                parents = (context.folder, *map(os.path.dirname, files + tops))
                files += [x for y in parents for x in self.files.find("conftest.py", [y])]
                self._add_files((x for y in files for x in self.files.find(y, ["/"])), context)
            for top in tops:
                if self._is_new(top, patterns, context.assigned):
                    self._add_files(self.files.walk(top, patterns), context)
        else:
            context = self._enter(values.get("-C", "."), context)
            for name in [values["-f"]] if "-f" in values else _MAKEFILES:
                self._add_files(self.files.find(name, [context.folder]), context, SourceSyntax.MAKE)

    def _add_scripts(self, arguments: list[str], context: _Context) -> None:
        """Follow the scripts of package.json that `npm` is told to run."""
        import json

        for path in self.files.find("package.json", [context.folder]):
            with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
                scripts = json.loads(self.files.read(path, is_source=True))["scripts"]
                for name in (lead + x for x in arguments for lead in ("pre", "", "post")):
                    if isinstance(script := scripts.get(name), str):
                        self._add_text(script, SourceSyntax.SHELL, context._replace(file=path))

    def _add_entry_point(self, program: str, context: _Context) -> None:
        """Follow a program that the project itself installs, as `train = "lab.cli:main"` does."""
        name = os.path.basename(program)
        if not (name and self._is_new(name, context.assigned, "entry point")):
            return
        for path in self.files.find("pyproject.toml", self._tops):
            text = self.files.read(path, is_source=True).decode(errors="replace")
            pattern = rf"""(?m)^"?{re.escape(name)}"?\s*=\s*["']([\w.]+):"""
            for module in re.findall(pattern, text) if name in text else ():
                self._add_module(module, context._replace(file=""))


def _find_path(word: str) -> str:
    """The path at the end of a word such as `--script=a.py`, or `$(dirname "$0")/a.sh`."""
    return re.split(r"[=`]|\)(?=/)", word)[-1]


def _find_syntax(words: Iterable[str]) -> SourceSyntax | None:
    """The language of the last interpreter among the words."""
    programs = (os.path.basename(word) for word in words)
    found = [_SYNTAX_BY_PROGRAM.get(x.rstrip("0123456789.") or x) for x in programs]
    return next(filter(None, reversed(found)), None)
