"""Measures the traffic of idle nodes on their network interfaces."""

import tempfile
import time
from contextlib import closing
from pathlib import Path

from devnet.bench.jobs.lab import Lab
from devnet.bench.jobs.sites import Routers, open_routers
from devnet.bench.report import BenchReport, FigureRecorder
from econode.node import Node

_FOUNDER = "founder"
_DAY_S = 86_400


def measure_idle(nodes: int, seconds: float, settle_s: float) -> BenchReport:
    """Start `nodes` sellers behind routers, wait `settle_s`, and count for `seconds`. Raises
    Problem."""
    recorder = FigureRecorder("idle", {"nodes": nodes, "seconds": seconds, "settle": settle_s})
    names = [_FOUNDER, *(f"partner{number}" for number in range(1, nodes))]
    defaults = {"ECONODE_NETWORK_MULTICAST": "true"}
    with (
        tempfile.TemporaryDirectory(prefix="econode-bench-") as folder,
        open_routers(names, [_FOUNDER], Path(folder)) as site,
        closing(Lab(Path(folder), names, defaults, site.enter)) as lab,
    ):
        _start(lab, site)
        time.sleep(settle_s)
        before = {name: _count_bytes(site, name) for name in names}
        time.sleep(seconds)
        daily = [(_count_bytes(site, x) - before[x]) * _DAY_S / seconds / 1e6 for x in names]
        _wait_offers(lab)  # a node that has ended is quiet, too
    recorder.add("the founder", "MB a day", daily[:1])
    recorder.add("a partner", "MB a day", daily[1:])
    return recorder.finish()


def _start(lab: Lab, site: Routers) -> None:
    lab.start(_FOUNDER, "up", "--share", *site.list_options(_FOUNDER))
    log = lab.nodes[_FOUNDER].log_path
    lab.wait(_FOUNDER, lambda _: "join econode1-" in log.read_text(), "start")
    for name in lab.names[1:]:
        lab.start(name, "join", lab.type(_FOUNDER, "invite")["line"], "--share")
    _wait_offers(lab)


def _wait_offers(lab: Lab) -> None:
    def sees_all(node: Node) -> bool:
        offered = node.ask("GET", "/v1/capabilities")["capabilities"]
        return len({seller for each in offered for seller in each["agents"]}) == len(lab.names)

    for name in lab.names:
        lab.wait(name, sees_all, "see its partners' offers")


def _count_bytes(site: Routers, name: str) -> int:
    """The bytes that a machine has received and sent, with all headers, except on loopback."""
    with site.enter(name):
        lines = Path("/proc/thread-self/net/dev").read_text().splitlines()[2:]
    rows = [line.replace(":", " ").split() for line in lines]
    return sum(int(row[1]) + int(row[9]) for row in rows if row[0] != "lo")
