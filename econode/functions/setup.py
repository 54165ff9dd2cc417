"""Validates the options of `econode.Executor`, before any credits are spent.

An Executor runs function calls in local processes and on sellers' machines. This module also works
out how many local processes to use.
"""

import operator
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from multiprocessing.context import BaseContext
from pathlib import Path
from typing import Any, Literal, SupportsIndex

from econode.errors import Error
from econode.functions.local.own_pool import PoolOptions
from econode.functions.remote.market import COMMITTEE_AWAY, NO_SELLER, TaskMarket
from econode.machine import environments
from econode.machine.machine_size import count_cores, read_memory_bytes
from econode.text.quantities import read_size
from econode.work import Terms

Packages = Sequence[str] | str | os.PathLike[str]


def check_counts(**counts: object) -> None:
    """Raise ValueError unless each argument is None or a whole number of at least 0."""
    for name, count in counts.items():
        if count is not None and (type(count) is not int or count < 0):
            raise ValueError(f"expected a whole number of at least 0 as `{name}`, got {count!r}")


def parse_packages_and_workers(
    first: Packages | int | None, max_workers: int | None, local: int | None
) -> tuple[Packages, int | None]:
    """Return the packages and the number of local processes. Raises TypeError or ValueError.

    The `first` argument may be either, since `ProcessPoolExecutor` takes `max_workers` there.
    """
    if isinstance(first, SupportsIndex):
        if max_workers is not None:
            raise TypeError("expected `max_workers` once, got it also as the first argument")
        max_workers = operator.index(first)
        first = ()
    if max_workers is not None and (max_workers := operator.index(max_workers)) < 1:
        raise ValueError(f"expected at least 1 as `max_workers`, got {max_workers}; see `local`")
    return first or (), max_workers if local is None else local


def make_pool_options(
    context: BaseContext | None,
    initializer: Callable[..., object] | None,
    initargs: Iterable[Any],
    calls_max: int | None,
) -> PoolOptions:
    """Check the other options of `ProcessPoolExecutor`. Raises TypeError or ValueError."""
    if context is not None and not hasattr(context, "get_start_method"):
        raise TypeError(f"expected a multiprocessing context as `mp_context`, got {context!r}")
    if initializer is not None and not callable(initializer):
        raise TypeError(f"expected a function as `initializer`, got {initializer!r}")
    if calls_max is not None and operator.index(calls_max) < 1:
        raise ValueError(f"expected at least 1 as `max_tasks_per_child`, got {calls_max}")
    return PoolOptions(context, initializer and partial(initializer, *initargs), calls_max)


def check_names(**lists: Sequence[str]) -> None:
    """Raise TypeError unless each argument is a list of strings."""
    for name, items in lists.items():
        if isinstance(items, str | Mapping) or not all(isinstance(item, str) for item in items):
            raise TypeError(f"expected a list of names as `{name}`, got a {type(items).__name__}")


def make_terms(checks: Literal["spot", "all", "none"], sealed: bool) -> Terms:
    """Return the terms (options) of the Executor's tasks.

    A second seller always checks a sample of the calls, or every call if they are `sealed`
    (encrypted).
    """
    task_checks = "spot" if checks == "none" else checks
    return Terms(checks="all" if sealed and task_checks == "spot" else task_checks, sealed=sealed)


async def open_market_and_count_workers(
    market: TaskMarket, needs: Mapping[str, Any] | None, local: int | None
) -> tuple[int, Error | None]:
    """Return the number of local processes. If this machine must work alone for now, also return
    the error that says why there is no seller; otherwise None.

    Raises that Error if this machine cannot do the work either, unless the sellers or the committee
    are only offline.
    """
    absence = None
    try:
        await market.open()
    except Error as error:
        is_refused = getattr(error, "status", 0) in (404, 409)
        is_market_error = is_refused or error.type in ("cannot-run", NO_SELLER, COMMITTEE_AWAY)
        if not is_market_error or (needs or {}).get("gpus"):
            raise
        absence = error
    workers = count_own_workers(needs) if local is None else local
    if absence is not None and not workers and absence.type not in (NO_SELLER, COMMITTEE_AWAY):
        raise absence
    return workers, absence if workers else None


def read_packages(packages: Packages) -> list[str]:
    """Return the requirements in a list or a file. Raises Error."""
    if isinstance(packages, str) and not Path(packages).suffix.startswith((".txt", ".in")):
        detail = f"expected a list of packages or a requirements file, got the text {packages!r}"
        raise Error("invalid-requirement", detail, "packages", f"write [{packages!r}]")
    is_file = isinstance(packages, str | os.PathLike)
    return environments.read_requirements(packages) if is_file else list(packages)  # type: ignore[arg-type]


def count_own_workers(needs: Mapping[str, Any] | None) -> int:
    """The number of calls with these `needs` that this machine can run at once.

    `needs` has the cores, memory and labels that each call requires, and the node has validated it.
    Labels are tags of sellers' machines; this machine is assumed to have none.
    """
    needs = needs or {}
    if needs.get("labels"):
        return 0
    count = count_cores() // max(1, int(needs.get("cores", 1)))
    if memory := read_size(str(needs.get("memory", 0))):
        count = min(count, read_memory_bytes() // memory)
    return count
