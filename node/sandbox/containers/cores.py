"""Assigns CPUs to containers, and writes the files from which programs count them."""

import os
import re
from collections import Counter
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from node.sandbox.containers.spec import Spec

_CONTAINERS_BY_CPU = Counter[int]()
"""The number of this node's containers on each CPU."""


def _rank_in_core(cpu: int) -> int:
    """0 for a core's first hardware thread, or if Linux does not tell; 1 for its others."""
    siblings = Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
    if not siblings.exists():
        return 0
    first_sibling = re.split(r"\D", siblings.read_text())[0]  # of a list such as "0,8" or "0-1"
    return 0 if first_sibling == str(cpu) else 1


class CpuLease:
    """A container's `count` CPUs among the `permitted` ones, or among the node's if that is empty.

    It may also use CPUs that no container holds, until `borrows_up_to` are in use. Unless it
    `reserves` its own, others may borrow those as well.
    """

    def __init__(
        self, count: int, permitted: Sequence[int], borrows_up_to: int = 0, reserves: bool = True
    ) -> None:
        self._reserves = reserves
        self._count = count
        self._borrows_up_to = borrows_up_to
        cpus = sorted(permitted or os.sched_getaffinity(0))
        first = os.getpid() % len(cpus)  # several nodes on one machine should not all begin with 0
        self._permitted = sorted(cpus[first:] + cpus[:first], key=_rank_in_core)
        self._own: list[int] = []
        self._is_held = False

    def hold(self) -> None:
        """Take the least used CPUs, and preferably the earlier ones again."""
        if self._count and not self._is_held:
            ranked = sorted(
                self._permitted, key=lambda cpu: (_CONTAINERS_BY_CPU[cpu], cpu not in self._own)
            )
            self._own = ranked[: self._count]
            if self._reserves:
                _CONTAINERS_BY_CPU.update(self._own)
                self._is_held = True

    def release(self) -> None:
        if self._is_held:
            _CONTAINERS_BY_CPU.subtract(self._own)
            self._is_held = False

    def read_cpus(self) -> frozenset[int]:
        idle = [cpu for cpu in self._permitted if not _CONTAINERS_BY_CPU[cpu]]
        held_count = len(self._permitted) - len(idle)
        return frozenset([*self._own, *idle[: max(0, self._borrows_up_to - held_count)]])


def has_own_cpus(spec: Spec) -> bool:
    """Whether a container's CPUs tell its number of cores. An owner may sell more than exist."""
    return spec.is_pinned and spec.cores <= len(spec.priority.cpus or os.sched_getaffinity(0))


@cache
def _read_first_entry() -> str:
    return Path("/proc/cpuinfo").read_text().partition("\n\n")[0]


def render_cpu_files(count: int, cpus: Sequence[int]) -> dict[str, str]:
    """The texts, by path, of the system's files for a machine of `count` CPUs that has `cpus`."""
    others = [cpu for cpu in range(count) if cpu not in cpus]
    shown = sorted([*cpus, *others][:count])
    # Copy the first CPU's entry, with new numbers in lines such as "cpu cores : 8".
    template = re.sub(r"(?m)^((?:siblings|cpu cores)\s*:).*", rf"\1 {count}", _read_first_entry())
    entries = [
        re.sub(r"(?m)^((?:processor|core id)\s*:).*", rf"\1 {cpu}", template) for cpu in shown
    ]
    return {
        "/sys/devices/system/cpu/online": ",".join(map(str, shown)) + "\n",
        "/proc/cpuinfo": "\n\n".join(entries) + "\n\n",
    }
