"""Regular expressions that are compiled at their first use.

Long patterns take milliseconds to compile. At import, they would delay each start of `exec`.
"""

import re
from typing import Any, AnyStr, cast


class _DeferredPattern:
    def __init__(self, source: str | bytes, flags: int) -> None:
        self._source = source
        self._flags = flags

    def __getattr__(self, name: str) -> Any:
        value = getattr(re.compile(self._source, self._flags), name)
        setattr(self, name, value)  # later uses cost as little as those of a compiled pattern
        return value


def compile_later(source: AnyStr, flags: int = 0) -> re.Pattern[AnyStr]:
    """Like `re.compile`. The result has a pattern's methods, but `re`'s functions refuse it."""
    return cast("re.Pattern[AnyStr]", _DeferredPattern(source, flags))
