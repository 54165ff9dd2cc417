"""Copies the settings that affect results from the buyer's process to the one that runs a call.

They include the time zone, warning filters, log levels and libraries' options. An Executor sends
them with its calls, so that a function behaves on a seller as it would in the buyer's program.
"""

import decimal
import logging
import os
import sys
import tempfile
import time
import warnings
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from econode.runtime.library_settings import LibrarySettings, apply_chosen, read_chosen

_ZONEINFO_FOLDER = "/usr/share/zoneinfo"

_HAS_INT_DIGIT_LIMIT = hasattr(sys, "get_int_max_str_digits")
"""False in the Python 3.11.0rc1 of Ubuntu 22.04, which prints integers of any length."""


class Settings(NamedTuple):
    """A snapshot of a process's settings.

    `zone` is the time zone's name and the content of its zoneinfo file. `variables` are environment
    variables. `limits` are Python's limits on recursion and on the digits of integers. `filters`
    are the warning filters, which are copied only if one of them turns warnings into errors.
    `log_levels` is empty if the process has no log handler.
    """

    zone: tuple[str, bytes]
    variables: dict[str, str | None]
    argv: list[str]
    limits: tuple[int, int]
    decimals: tuple[Any, ...]
    filters: list[tuple[Any, ...]]
    log_levels: dict[str, int]
    libraries: LibrarySettings

    def apply(self) -> None:
        for name, value in {**self.variables, "TZ": _make_tz_value(*self.zone)}.items():
            if value is None:
                os.environ.pop(name, None)
            elif os.environ.get(name) != value:
                os.environ[name] = value
                time.tzset()
        sys.argv = self.argv[:]
        self._apply_to_python()

    def apply_changes(self, before: "Settings | None") -> None:
        """Apply only the settings that differ from `before`, the snapshot that was applied last.

        This is for worker processes on the buyer's machine. If earlier calls in the worker have
        changed other settings, those changes stay.
        """
        time.tzset()
        if self.argv != [""]:
            sys.argv = self.argv[:]
        if before is None or (self.limits, self.decimals) != (before.limits, before.decimals):
            self._apply_to_python()
        apply_chosen(
            library for library in self.libraries if not before or library not in before.libraries
        )
        if before is None or self.filters != before.filters:
            if before is not None:
                others = [entry for entry in warnings.filters if entry[0] != "error"]
                warnings.filters[:] = others  # type: ignore[index]
            self._apply_filters()

    def _apply_to_python(self) -> None:
        recursion_limit, digits_limit = self.limits
        sys.setrecursionlimit(recursion_limit)
        if _HAS_INT_DIGIT_LIMIT:
            sys.set_int_max_str_digits(digits_limit)
        decimal.setcontext(decimal.Context(*self.decimals))

    def apply_to_libraries(self) -> None:
        """Apply libraries' settings and warning filters.

        Call it after the imports, and within `warnings.catch_warnings`.
        """
        apply_chosen(self.libraries)
        self._apply_filters()

    def _apply_filters(self) -> None:
        for action, text, (module, name), origin, line in reversed(self.filters):
            if category := getattr(sys.modules.get(module), name, None):
                warnings.filterwarnings(action, text, category, origin, line)


def read_settings(variables: Iterable[str], with_argv: bool) -> Settings:
    context = decimal.getcontext()
    traps = [signal for signal, is_set in context.traps.items() if is_set]
    is_strict = any(
        action == "error" and kind.__module__ == "builtins"
        for action, _, kind, _, _ in warnings.filters
    )
    filters = [
        (
            action,
            _get_pattern_text(text),
            (kind.__module__, kind.__name__),
            _get_pattern_text(origin),
            line,
        )
        for action, text, kind, origin, line in warnings.filters
        if isinstance(kind, type) and (is_strict or action == "error")
    ]
    return Settings(
        _read_zone(os.environ.get("TZ")),
        {name: os.environ.get(name) for name in variables},
        sys.argv[:] if with_argv else [""],
        (sys.getrecursionlimit(), sys.get_int_max_str_digits() if _HAS_INT_DIGIT_LIMIT else 0),
        (context.prec, context.rounding, context.Emin, context.Emax, 1, context.clamp, [], traps),
        filters,
        _read_log_levels(),
        read_chosen(),
    )


def _read_log_levels() -> dict[str, int]:
    loggers: list[Any] = [logging.root, *logging.root.manager.loggerDict.values()]
    handlers = (handler for logger in loggers for handler in getattr(logger, "handlers", ()))
    if all(isinstance(handler, logging.NullHandler) for handler in handlers):
        return {}
    levels = {logger.name: logger.level for logger in loggers if getattr(logger, "level", 0)}
    return {"root": 0} | dict(sorted(levels.items()))


def _get_pattern_text(pattern: Any) -> str:
    return str(getattr(pattern, "pattern", pattern or ""))


@lru_cache(16)
def _read_zone(name: str | None) -> tuple[str, bytes]:
    path = Path(_ZONEINFO_FOLDER, "/etc/localtime" if name is None else name.removeprefix(":"))
    with suppress(OSError):
        if (rules := path.read_bytes()).startswith(b"TZif"):
            return name or str(path.resolve()).rpartition("/zoneinfo/")[2], rules
    return name or "UTC", b""


@lru_cache(16)
def _make_tz_value(name: str, rules: bytes) -> str:
    """Return a value for TZ: the zone's name, or else a temporary file with its `rules`.

    A machine that lacks the zone's file would silently use UTC.
    """
    if not rules or _read_zone(name)[1] == rules:
        return name
    with tempfile.NamedTemporaryFile(prefix="zone-", delete=False) as file:
        file.write(rules)
    return file.name
