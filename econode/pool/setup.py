"""Checks the options of an Executor, before anything is paid."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from econode import environments
from econode.caller import Caller
from econode.errors import Error, Refused
from econode.function_call import CAPABILITY
from econode.machine_size import count_cores, read_memory_bytes
from econode.pool.progress import warn
from econode.work import Terms

NATIVE = f"{CAPABILITY}@{environments.CAPABILITY_VERSION}"
"""The capability that runs this Python's pickles."""
_TOO_FEW = ("unknown-capability", "not-offered", "too-few-")
_NAMED = 3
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


async def check_market(caller: Caller, terms: Terms, *, warns: bool = True) -> int:
    """Raise Error unless the network would take a task with these terms now. Returns the
    number of its workers. `warns`: of those that another release makes useless."""
    options = {key: value for key, value in terms.items() if key not in ("sealed", "seconds")}
    body = {"capability": NATIVE, "count": 1, "options": options}
    remedy = "their owners offer it by `econode config offer native --buyers YOUR_PEERID`"
    passed_over = await _explain_releases(caller)
    try:
        plan = await caller.ask_json("POST", "/v1/tasks/plan", body=body)
    except Refused as refused:
        if refused.type in ("unknown-capability", "not-offered"):
            refused.remedy = f"two nodes with your minor version of Python must offer it: {remedy}"
        if passed_over and refused.type.startswith(_TOO_FEW):
            refused.remedy = passed_over
        raise
    if plan["obstacles"]:
        detail = f"the network cannot run {NATIVE} now: {'; '.join(plan['obstacles'])}"
        raise Error("cannot-run", detail, remedy=passed_over or "see `econode task plan native`")
    if passed_over and warns:
        warn(passed_over)
    return len(plan["asks"])


async def _explain_releases(caller: Caller) -> str:
    """Say which workers of this platform run functions as another release does; empty if none."""
    platform, _, own = environments.CAPABILITY_VERSION.rpartition("-")
    older, newer, params = list[str](), list[str](), dict[str, str]()
    while True:
        page = await caller.ask_json("GET", "/v1/capabilities", params)
        for each in page["capabilities"]:
            theirs, _, number = each["version"].rpartition("-")
            is_alike = (each["name"], theirs) == (CAPABILITY, platform) and number.isdecimal()
            if is_alike and number != own:
                (older if int(number) < int(own) else newer).extend(each["agents"])
        if not page.get("next"):
            break
        params["cursor"] = page["next"]
    return "; ".join(
        f"workers with {age} Econode are passed over, since their results may differ from those of"
        f" {NATIVE} ({_name_some(agents)}): {remedy}"
        for agents, age, remedy in (
            (older, "an older", "their owners must upgrade Econode and restart their nodes"),
            (newer, "a newer", "upgrade Econode here to use them"),
        )
        if agents
    )


def _name_some(agents: list[str]) -> str:
    more = len(agents) - _NAMED
    return ", ".join(agents[:_NAMED]) + (f" and {more} more" if more > 0 else "")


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
