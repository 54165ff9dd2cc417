"""The limits of one run, and their values on this machine where config.toml leaves them open."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from typing import Any

from econode.machine.machine_size import count_cores, read_memory_bytes, read_shareable_bytes
from node.home.capability import InvalidCapability
from node.home.config import WORKERS_MAX, Config

TASK_SECONDS, METHOD_SECONDS = 86_400.0, 15.0
"""The time limits that apply if `wall_s` is 0: for a task's run, and for an actor's method."""
NO_CPU_LIMIT = 1 << 30
AUTOMATIC_BYTES_MIN = 512 << 20
"""`memory_bytes = 0` stands for half of the machine's memory, and at least this if it has it."""


@dataclass(frozen=True, slots=True)
class CallLimits:
    """The limits of one call. `processes_max` is in addition to the processes that the system user
    already runs, and is not enforced for root.
    """

    wall_s: float = 60.0
    cpu_s: int = 60
    memory_bytes: int = 512 << 20
    output_bytes_max: int = 1 << 20
    input_bytes_max: int = 64 << 20
    processes_max: int = 512
    files_max: int = 256
    file_bytes_max: int = 64 << 20

    def __post_init__(self) -> None:
        for name, value in asdict(self).items():
            if value <= 0:
                raise InvalidCapability(f"limit {name} must be positive, it is {value}")


def read_limits(settings: Config, own: Mapping[str, float] | None = None) -> CallLimits:
    """The limits of a task's run: those of config.toml, overridden by the capability's `own`."""
    values: dict[str, Any] = {
        field.name: getattr(settings.limits, field.name) for field in fields(CallLimits)
    }
    values |= own or {}
    values["wall_s"] = values["wall_s"] or TASK_SECONDS
    values["cpu_s"] = values["cpu_s"] or NO_CPU_LIMIT
    values["memory_bytes"] = (
        values["memory_bytes"]
        or settings.agent.memory_bytes
        or min(max(read_memory_bytes() // 2, AUTOMATIC_BYTES_MIN), read_shareable_bytes())
    )
    return CallLimits(**values)


def read_method_limits(settings: Config) -> CallLimits:
    """The limits of an actor's method. Its default time limit is short, since a caller waits."""
    return replace(read_limits(settings), wall_s=settings.limits.wall_s or METHOD_SECONDS)


def count_workers(settings: Config) -> int:
    return settings.agent.workers or min(count_cores(), WORKERS_MAX)
