"""Defines and reads fault plans: TOML files that say which faults hit a devnet, and when."""

from pathlib import Path
from typing import Annotated, Literal

import msgspec

from devnet.chaos.wires import Weather
from devnet.manifest import NODES_MAX, NODES_MIN
from devnet.roles import Byzantine
from node.home.config_file import parse_toml
from node.problem import Problem
from node.text.files import read_text

PLAN_BYTES_MAX = 64 * 1024
SECONDS_MAX = 24 * 3_600
FAULTS_MAX = 256
Number = Annotated[int, msgspec.Meta(ge=1, le=NODES_MAX)]
Seconds = Annotated[float, msgspec.Meta(ge=0, le=SECONDS_MAX)]
Share = Annotated[int, msgspec.Meta(ge=0, le=900_000)]
What = Literal[
    "kill", "pause", "partition", "disturb", "clock", "rollback", "truncate", "flip", "fill"
]
PROCESS_FAULTS = frozenset({"kill", "pause", "rollback", "truncate", "flip", "fill"})
"""The faults that may not hit node 1, which submits the job."""


class Disturbance(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Delay, loss and damage of traffic between nodes; the rates are per chunk of up to 16 KiB."""

    delay_ms: Annotated[float, msgspec.Meta(ge=0, le=60_000)] = 0.0
    jitter_ms: Annotated[float, msgspec.Meta(ge=0, le=60_000)] = 0.0
    lost_ppm: Share = 0
    damaged_ppm: Share = 0
    bytes_per_s: Annotated[int, msgspec.Meta(ge=1_000)] | None = None

    def make_weather(self) -> Weather:
        return Weather(**{name: getattr(self, name) for name in self.__struct_fields__})


class ChaosFault(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One fault, which starts `at_s` seconds after the job began and lasts `for_s` seconds.

    With `every_s` it repeats, and starts for the last time before `until_s`.
    docs/development/testing.md describes each kind.
    """

    what: What
    nodes: Annotated[tuple[Number | Literal["leader", "any"], ...], msgspec.Meta(min_length=1)]
    at_s: Seconds = 0.0
    for_s: Seconds = 1.0
    every_s: Annotated[float, msgspec.Meta(gt=0, le=SECONDS_MAX)] | None = None
    until_s: Seconds = 0.0
    others: tuple[Number, ...] = ()
    one_way: bool = False
    by: Disturbance = Disturbance()
    ahead_s: Annotated[float, msgspec.Meta(ge=-SECONDS_MAX, le=SECONDS_MAX)] = 3_600.0
    file: Literal["ledger", "votes"] = "ledger"

    def get_next(self) -> ChaosFault | None:
        """The next repetition of this fault, or None."""
        if self.every_s is None or self.at_s + self.every_s >= self.until_s:
            return None
        return msgspec.structs.replace(self, at_s=self.at_s + self.every_s)


class ChaosPlan(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A network and its faults.

    `links` disturbs the traffic between all nodes, all the time; within one of the `regions`,
    `near` applies instead. The run fails if an operation waited longer than `wait_s_max` to be
    ordered, or if the share of the time in which operations were ordered within a second is below
    `served_min`.
    """

    nodes: Annotated[int, msgspec.Meta(ge=NODES_MIN, le=NODES_MAX)] = 4
    roles: tuple[Byzantine, ...] = ()
    seed: int = 0
    tasks: Annotated[int, msgspec.Meta(ge=1)] | None = None
    rest_s: Seconds = 0.0
    """The pause between one job and the next. The payments that measure waiting times go on
    meanwhile.
    """
    links: Disturbance = Disturbance()
    regions: tuple[tuple[Number, ...], ...] = ()
    near: Disturbance = Disturbance()
    faults: Annotated[tuple[ChaosFault, ...], msgspec.Meta(max_length=FAULTS_MAX)] = ()
    wait_s_max: Seconds | None = None
    served_min: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.0

    def list_on_small_disks(self) -> list[int]:
        """The numbers of the nodes whose disk a fault fills."""
        filled = (fault.nodes for fault in self.faults if fault.what == "fill")
        return sorted({node for nodes in filled for node in nodes if isinstance(node, int)})


def read_plan(path: Path) -> ChaosPlan:
    """Read and validate a plan. Raises Problem if the file is unreadable or invalid."""
    try:
        text = read_text(path, PLAN_BYTES_MAX)
    except OSError as error:
        raise Problem("unreadable", f"cannot read: {error.strerror}", where=str(path)) from None
    try:
        plan = msgspec.convert(parse_toml(path, text), ChaosPlan)
    except msgspec.ValidationError as error:
        message, _, where = str(error).partition(" - at ")
        place = where.strip("`").removeprefix("$.") or "the file"
        raise Problem(
            "invalid-plan",
            message,
            where=f"{path}: {place}",
            remedy="docs/development/testing.md has the fields, with an example",
        ) from None
    for index, fault in enumerate(plan.faults):
        check_fault(fault, plan.nodes, f"{path}: faults[{index}]")
    return plan


def check_fault(fault: ChaosFault, nodes: int, where: str) -> None:
    """Raise Problem if the fault is not possible in a network of `nodes` nodes."""
    named = [number for number in (*fault.nodes, *fault.others) if isinstance(number, int)]
    if any(number > nodes for number in named):
        raise Problem(
            "invalid-plan",
            f"there are {nodes} nodes, counted from 1",
            where=where,
            remedy="name one of them",
        )
    if fault.what in PROCESS_FAULTS and 1 in fault.nodes:
        raise Problem(
            "invalid-plan",
            f"node 1 asks for the work, and is spared what ends or stops it ({fault.what})",
            where=where,
            remedy="name another node, or cut node 1 off",
        )
    if fault.what == "fill" and not all(isinstance(node, int) for node in fault.nodes):
        raise Problem(
            "invalid-plan",
            "a disk is filled that was made small before the nodes began",
            where=where,
            remedy="name the node by its number",
        )
