"""Finds an environment variable that a function's code names, and that does not travel.

A sandbox reports the reads of `os.environ`, but not those of compiled code, libraries or programs.
"""

import dis
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import pairwise
from types import CodeType

from econode.project.home_variables import is_setting

_CACHE_SIZE = 4_096
_TEXT_CHARS_MAX = 10_000
_REFERENCE = re.compile(r"\$\{?(\w+)")


def find_unsent(
    codes: Iterable[CodeType],
    values: Iterable[object],
    variables: Mapping[str, str],
    sent: Collection[str],
) -> str:
    """A variable that the code's strings or the `values` name; empty if there is none."""
    names = set(_list_names(values)).union(*map(_list_code_names, codes))
    unsent = (name for name in names if name not in sent and is_setting(name, variables))
    return min(unsent, default="")


def _list_names(values: Iterable[object], is_nested: bool = False) -> Iterator[str]:
    """A string names a variable by being its name, or as a shell does."""
    for value in values:
        if isinstance(value, str | bytes) and len(value) <= _TEXT_CHARS_MAX:
            text = value if isinstance(value, str) else value.decode("latin-1")
            yield from [text] if text.isidentifier() else _REFERENCE.findall(text)
        elif isinstance(value, tuple | frozenset) and not is_nested:
            yield from _list_names(value if len(value) <= _TEXT_CHARS_MAX else (), is_nested=True)


@lru_cache(_CACHE_SIZE)
def _list_code_names(code: CodeType) -> frozenset[str]:
    """Docstrings do not count, nor keys that the code only assigns, nor keywords of calls."""
    loaded = [
        first.argval
        for first, second in pairwise(dis.get_instructions(code))
        if first.opname == "LOAD_CONST"
        and second.opname not in ("STORE_SUBSCR", "DELETE_SUBSCR", "CALL_KW")
        and (second.opname, second.argval) != ("STORE_NAME", "__doc__")
    ]
    inner = [_list_code_names(each) for each in code.co_consts if isinstance(each, CodeType)]
    return frozenset(_list_names(loaded)).union(*inner)
