"""Finds the source of the user's own modules, and the modules and names that their code uses.

An own module is one of the user's source files, not an installed package. An Executor sends such
modules to sellers along with a function.
"""

import dis
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.machinery import ModuleSpec
from importlib.util import decode_source, resolve_name
from inspect import CO_OPTIMIZED
from itertools import islice
from pathlib import Path
from types import CodeType, ModuleType
from typing import NamedTuple

from econode.functions.capture import modules
from econode.functions.local.shared_copies import read_stamp
from econode.runtime.own_modules import Source

_CACHE_SIZE = 4_096
_IMPORTERS = frozenset({"import_module", "__import__"})
_WORD = re.compile(r"[^\W\d]\w*")


class OwnModule(NamedTuple):
    """A module's source, the `code` that it compiles to now, and all code objects within that."""

    source: Source
    code: CodeType
    codes: frozenset[CodeType]


class NoSource(Exception):
    """An own module's source cannot be sent. The argument says why."""


def is_own(name: str) -> bool:
    """Whether this module exists, imported or not, and is the user's own."""
    top = name.partition(".")[0]
    if top in ("", "__main__", "__mp_main__", "econode") or (spec := _find_spec(top)) is None:
        return False
    if top != name and (not spec.has_location or _is_own_spec(spec)):
        spec = _find_spec(name)
    return spec is not None and _is_own_spec(spec)


def exists(name: str) -> bool:
    """Whether this machine has a module. It is not imported."""
    return _find_spec(name) is not None


def _is_own_spec(spec: ModuleSpec) -> bool:
    paths = [spec.origin] if spec.has_location else [*(spec.submodule_search_locations or ())]
    return any(path and modules.is_own(path) for path in paths)


def _find_spec(name: str) -> ModuleSpec | None:
    """Find a module's spec. Unlike `importlib.util.find_spec`, this imports no package."""
    if isinstance(module := sys.modules.get(name), ModuleType):
        return vars(module).get("__spec__")
    folders = None
    if parent := name.rpartition(".")[0]:
        if not (parent_spec := _find_spec(parent)) or not parent_spec.submodule_search_locations:
            return None
        folders = [*parent_spec.submodule_search_locations]
    for finder in sys.meta_path:
        with suppress(ImportError, AttributeError, KeyError, ValueError):
            if spec := finder.find_spec(name, folders):
                return spec
    return None


def read_module(name: str) -> OwnModule:
    """Read a module that `is_own`. Raises NoSource."""
    spec = _find_spec(name)
    assert spec is not None
    folders = spec.submodule_search_locations
    path = spec.origin if spec.has_location else None
    if path is not None and not path.endswith(".py"):
        raise NoSource(f"your module {name} is compiled, and no index has it")
    try:
        stamp = path and read_stamp(Path(path))
        return _compile(path, None if folders is None else tuple(folders), stamp)
    except (OSError, SyntaxError, ValueError) as error:
        raise NoSource(f"the source of your module {name} cannot be read: {error}") from None


@lru_cache(_CACHE_SIZE)
def _compile(path: str | None, folders: tuple[str, ...] | None, _stamp: object) -> OwnModule:
    text = decode_source(Path(path).read_bytes()) if path else ""
    code = compile(text, path or "", "exec", dont_inherit=True)
    return OwnModule(Source(path, text, folders), code, frozenset(_walk(code)))


def _walk(code: CodeType, *, into_functions: bool = True) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if not isinstance(constant, CodeType):
            continue
        is_function = constant.co_flags & CO_OPTIMIZED  # class bodies lack this flag
        if into_functions or not is_function:
            yield from _walk(constant, into_functions=into_functions)


@lru_cache(_CACHE_SIZE)
def list_names(code: CodeType) -> frozenset[str]:
    """The globals and attributes that code may use. Names within strings count too if the code can
    look them up, as `getattr(config, "RATE")`, `eval("RATE * 2")` and pandas' `query("x > @LIMIT")`
    do.
    """
    names = {name for block in _walk(code) for name in block.co_names}
    if names & {"getattr", "hasattr", "globals", "vars", "eval", "exec", "query"}:
        texts = (
            constant
            for block in _walk(code)
            for constant in block.co_consts
            if isinstance(constant, str)
        )
        names.update(word for text in texts for word in _WORD.findall(text))
    return frozenset(names)


@lru_cache(_CACHE_SIZE)
def list_imports(code: CodeType, package: str, into_functions: bool = True) -> tuple[str, ...]:
    """List the modules that `code` may import; `package` resolves relative imports. For `from a
    import b` the list has `a.b` too, although `b` may be just an attribute."""
    imports: list[str] = []
    for block in _walk(code, into_functions=into_functions):
        if _IMPORTERS.intersection(block.co_names):
            texts = (constant for constant in block.co_consts if isinstance(constant, str))
            imports += (
                constant for constant in texts if all(map(str.isidentifier, constant.split(".")))
            )
        opcodes = block.co_code[::2]
        if dis.opmap["IMPORT_NAME"] not in opcodes:
            continue
        instructions = [op for op in dis.get_instructions(block) if op.opname != "EXTENDED_ARG"]
        for index, instruction in islice(enumerate(instructions), 2, None):
            if instruction.opname == "IMPORT_NAME":
                with suppress(ImportError):  # a relative import outside a package
                    level = instructions[index - 2].argval
                    from_list = instructions[index - 1].argval or ()
                    name = resolve_name("." * level + instruction.argval, package)
                    imports += [name, *(f"{name}.{member}" for member in from_list)]
    return tuple(dict.fromkeys(imports))
