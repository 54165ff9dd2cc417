"""Keeps a job to one version of each capability (a kind of task) that it asks for by name. A name's
meaning is the capability id that it resolves to.

A job is the set of tasks of one program, and may be resumed in a later attempt. Sellers may
meanwhile offer another version under the same name, whose results must not be mixed with the
earlier ones.
"""

from collections.abc import Awaitable, Callable
from typing import NamedTuple

import msgspec

from crdt.facts import Verification
from node.problem import Problem


class CapabilityName(msgspec.Struct, frozen=True, array_like=True):
    """A capability as a request named it, and the committee in which that name is looked up."""

    name: str
    verification: Verification | None
    committee: bytes

    @property
    def key(self) -> str:
        return f"{self.name} {self.verification or ''}"


class ResolvedName(msgspec.Struct, frozen=True, array_like=True):
    """The capability id that a name resolves to in the current attempt at a job.

    With a `group` (`NAME@VERSION`), that id stands for all the competing offers of that version.
    """

    named: CapabilityName
    id: bytes
    group: str = ""


class CapabilityLookup(NamedTuple):
    """A service that resolves a job's name again. It stays as it is if nobody offers it."""

    renew: Callable[[ResolvedName], Awaitable[ResolvedName]]


def explain_capability_change(name: str, earlier: bytes, present: bytes) -> Problem:
    return Problem(
        "capability-changed",
        f"this job ran {name!r} as the capability {earlier.hex()[:16]}, but the name now stands"
        f" for {present.hex()[:16]}, whose results may differ",
        remedy="run the job again: all its inputs then get the present version, and are paid again",
        status=409,
    )
