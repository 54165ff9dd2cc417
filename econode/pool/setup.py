"""Checks the options of an Executor, before anything is paid."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from econode.errors import Error
from econode.machine import environments
from econode.machine.machine_size import count_cores, read_memory_bytes
from econode.pool.market import COMMITTEE_AWAY, NO_SELLER, Market
from econode.work import Terms

_UNITS = {"k": 1, "m": 2, "g": 3, "t": 4}


def check_counts(**counts: object) -> None:
    """Raise ValueError unless each is None or a whole number of at least 0."""
    for name, count in counts.items():
        if count is not None and (type(count) is not int or count < 0):
            raise ValueError(f"expected a whole number of at least 0 as `{name}`, got {count!r}")


def check_names(**lists: Sequence[str]) -> None:
    """Raise TypeError unless each is a list of texts."""
    for name, given in lists.items():
        if isinstance(given, str | Mapping) or not all(isinstance(each, str) for each in given):
            raise TypeError(f"expected a list of names as `{name}`, got a {type(given).__name__}")


def make_terms(checks: Literal["spot", "all", "none"], sealed: bool) -> Terms:
    """Two sellers always run a sample again, and of sealed calls every one."""
    bought = "spot" if checks == "none" else checks
    return Terms(checks="all" if sealed and bought == "spot" else bought, sealed=sealed)


async def count_workers(
    market: Market, needs: Mapping[str, Any] | None, local: int | None
) -> tuple[int, int, Error | None]:
    """The numbers of sellers and of own processes, and why there is no seller. Raises that Error
    if this machine cannot do the work either, unless sellers or committee are only off."""
    sellers, absence = 0, None
    try:
        sellers = (await market.open()).sellers
    except Error as error:
        is_refused = getattr(error, "status", 0) in (404, 409)
        is_of_market = is_refused or error.type in ("cannot-run", NO_SELLER, COMMITTEE_AWAY)
        if not is_of_market or (needs or {}).get("gpus"):
            raise
        absence = error
    own = count_own_workers(needs) if local is None else local
    if absence is not None and not own and absence.type not in (NO_SELLER, COMMITTEE_AWAY):
        raise absence
    return sellers, own, absence if own else None


def read_packages(packages: Sequence[str] | str | os.PathLike[str]) -> list[str]:
    """Return the requirements in a list or a file. Raises Error."""
    if isinstance(packages, str) and not Path(packages).suffix.startswith((".txt", ".in")):
        detail = f"expected a list of packages or a requirements file, got the text {packages!r}"
        raise Error("invalid-requirement", detail, "packages", f"write [{packages!r}]")
    is_file = isinstance(packages, str | os.PathLike)
    return environments.read_requirements(packages) if is_file else list(packages)  # type: ignore[arg-type]


def count_own_workers(needs: Mapping[str, Any] | None) -> int:
    """Count the calls with these needs, which the node has checked, that this machine runs at once.
    It is not known to have any label."""
    needs = needs or {}
    if needs.get("labels"):
        return 0
    count = count_cores() // max(1, int(needs.get("cores", 1)))
    if memory := _estimate_bytes(needs.get("memory", 0)):
        count = min(count, read_memory_bytes() // memory)
    return count


def _estimate_bytes(size: int | str) -> int:
    """GB count as GiB here, which errs towards fewer workers."""
    number = str(size).lower().rstrip("kmgtibyes ")
    unit = str(size).lower()[len(number) :].strip()[:1]
    return int(float(number.replace(",", "").replace(" ", "")) * (1 << 10 * _UNITS.get(unit, 0)))
