"""Decides which of an MCP server's workspaces a call means, and how an ended one is replaced.

Several chats may share one server, so only an id tells their workspaces apart.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import anyio

from econode.errors import Error

NEW = "new"
_KEPT_MAX = 256
_ID_CHARS = 12


@dataclass(eq=False)
class Lineage:
    """A workspace and its replacements. They share their `options`, and so one budget."""

    options: dict[str, Any]
    jobs: list[str] = field(default_factory=list)
    """Their ids, the present one last."""
    is_dismissed: bool = False
    """Whether the agent has ended the present one."""
    opening: anyio.Lock = field(default_factory=anyio.Lock)

    @property
    def id(self) -> str:
        return self.jobs[-1][:_ID_CHARS] if self.jobs else ""

    def has_job(self, prefix: str) -> bool:
        return any(job.startswith(prefix) for job in self.jobs)

    def check_options(self, given: Mapping[str, Any]) -> None:
        """Raise Error unless a call to the running workspace repeats its options, or has none."""
        if any(self.options.get(name) != value for name, value in given.items()):
            remedy = f'leave them out, or start another workspace by "workspace": "{NEW}"'
            raise Error("invalid-request", "the workspace has other options", remedy=remedy)

    def plan_replacement(self, given: Mapping[str, Any], spent: float) -> dict[str, Any]:
        """The options of the next job, after the earlier ones have `spent` so much."""
        options = self.options | dict(given)
        if (budget := options.get("budget")) is None or not self.jobs:
            return options
        if (left := math.floor(budget - spent)) <= 0:
            detail = f"the workspace has ended, and has used its budget of {budget:,} credits"
            raise Error("too-dear", detail, remedy="give a higher `budget`, which counts all")
        return options | {"budget": left}


class Workspaces:
    """Methods raise Error."""

    def __init__(self) -> None:
        self._lineages: list[Lineage] = []

    def choose(self, name: bool | str) -> Lineage:
        """`name` is an id, NEW, or True for the only workspace."""
        if name is True:
            present = [each for each in self._lineages if not each.is_dismissed]
            if len(present) > 1:
                detail = f"this server has {len(present)} workspaces, and does not guess yours"
                remedy = f'give the `workspace` of an earlier result, or "{NEW}"'
                raise Error("invalid-request", detail, remedy=remedy)
            if found := present or self._lineages[-1:]:
                return found[0]
        elif name != NEW:
            if lineage := self.find(str(name)):
                return lineage
            detail = f"this server has no workspace {name}; workspaces end with their server"
            raise Error("not-found", detail, remedy=f'start one by "workspace": "{NEW}"')
        dismissed = [each for each in self._lineages if each.is_dismissed]
        self._lineages = [x for x in self._lineages if x not in dismissed[:-_KEPT_MAX]]
        self._lineages.append(Lineage({}))
        return self._lineages[-1]

    def find(self, prefix: str) -> Lineage | None:
        return next((each for each in self._lineages if each.has_job(prefix)), None)

    def drop_if_unused(self, lineage: Lineage) -> None:
        """A workspace that could not begin must not count as a second one."""
        if not lineage.jobs and lineage in self._lineages:
            self._lineages.remove(lineage)

    def note_job(self, lineage: Lineage, job: str, given: Mapping[str, Any]) -> None:
        lineage.options |= given
        lineage.jobs.append(job)
        lineage.is_dismissed = False
        if lineage not in self._lineages:
            self._lineages.append(lineage)
