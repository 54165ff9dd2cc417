"""Assigns CPUs to containers, and writes the files from which programs count them."""

import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

_CONTAINERS_BY_CPU = Counter[int]()
"""The number of this node's containers on each CPU."""


def _rank_in_core(cpu: int) -> int:
    """0 for a core's first hardware thread, or if Linux does not tell; 1 for its others."""
    siblings = Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
    if not siblings.exists():
        return 0
    first_sibling = re.split(r"\D", siblings.read_text())[0]  # of a list such as "0,8" or "0-1"
    return 0 if first_sibling == str(cpu) else 1


@contextmanager
def reserve_cpus(count: int, permitted: Sequence[int]) -> Iterator[tuple[int, ...]]:
    """Hold the `count` least used CPUs of `permitted`, or of the node's if that is empty."""
    cpus = sorted(permitted or os.sched_getaffinity(0))
    first = os.getpid() % len(cpus)  # several nodes on one machine should not all begin with 0
    cpus = cpus[first:] + cpus[:first]
    cpus.sort(key=lambda cpu: (_CONTAINERS_BY_CPU[cpu], _rank_in_core(cpu)))
    taken = tuple(cpus[:count])
    _CONTAINERS_BY_CPU.update(taken)
    try:
        yield taken
    finally:
        _CONTAINERS_BY_CPU.subtract(taken)


def render_cpu_files(count: int, cpus: Sequence[int]) -> dict[str, str]:
    """The texts, by path, of the system's files for a machine of `count` CPUs that has `cpus`."""
    others = [cpu for cpu in range(count) if cpu not in cpus]
    shown = sorted([*cpus, *others][:count])
    # Copy the first CPU's entry, with new numbers in lines such as "cpu cores : 8".
    template = Path("/proc/cpuinfo").read_text().partition("\n\n")[0]
    template = re.sub(r"(?m)^((?:siblings|cpu cores)\s*:).*", rf"\1 {count}", template)
    entries = [
        re.sub(r"(?m)^((?:processor|core id)\s*:).*", rf"\1 {cpu}", template) for cpu in shown
    ]
    return {
        "/sys/devices/system/cpu/online": ",".join(map(str, shown)) + "\n",
        "/proc/cpuinfo": "\n\n".join(entries) + "\n\n",
    }
