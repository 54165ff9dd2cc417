"""Measures actors on real nodes: calls per second, their latency, and the memory of idle actors.

An actor is a named, replicated object with a state; here it is a counter. Idle actors are called
sleepers.
"""

import json
import multiprocessing
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import median

import econode
from devnet.bench.actors import others, programs
from devnet.bench.limits import measure_syncs
from devnet.bench.network.links import measure_links
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import open_village, read_cpu_ms, wait_connected
from econode.actor import ActorRef
from node.client.client import NodeClient
from node.extras.actors import routes as actor_routes
from node.extras.actors.schemas import ActorConsent, ActorMove, ActorOrder
from node.home.folder import Home
from node.problem import Problem

NODES = 4
MANY = 256
HOSTS = {"replicated": (0, 1, 2), "local": (0,), "remote": (1,)}
"""The nodes that host each deployment. Calls come from node 0, and the first host runs the
actors."""
ISOLATED = ("unshare", "--map-root-user", "--net")
"""Runs a command in a network namespace of its own, which has loopback alone."""
_MIB = 1 << 20


def measure_actors(
    seconds: float,
    repetitions: int,
    sleeping: int,
    ray: Path | None,
    directory: Path | None,
    progress: Callable[[str], None],
) -> BenchReport:
    """Run the benchmark; `ray` is a Python that has Ray. Raises Problem if a node or a call
    fails."""
    settings = {"seconds": seconds, "many": MANY, "sleeping": sleeping}
    obstacle = find_ray_obstacle() if ray else "no --ray"
    if ray and obstacle:
        progress(f"Ray is skipped: {obstacle}")
        ray = None
    told = f"skipped: {obstacle}" if obstacle else "measured"
    recorder = FigureRecorder("actors", {**settings, "ray": told})
    limits_us: dict[str, list[float]] = defaultdict(list)
    found: dict[str, list[list[float]]] = defaultdict(list)
    progress(f"starting {NODES} nodes")
    with open_village(NODES, directory) as homes:
        clients = [wait_connected(home, NODES - 1) for home in homes]
        _deploy(clients)
        with econode.connect(homes[0].path) as node:
            caller = node.actor("caller")
            cpu_us = []
            for number in range(repetitions):
                progress(f"round {number + 1} of {repetitions}")
                for name, value in _measure_limits(seconds, directory).items():
                    limits_us[name].append(value)
                for name in HOSTS:
                    node.actor(name).add(1)  # warm-up: starts its worker process
                    found[name].append(caller.measure(name, 1, seconds))
                before_ms = read_cpu_ms(homes)
                found["many"].append(many := caller.measure("replicated", MANY, seconds))
                cpu_us.append(1000 * (read_cpu_ms(homes) - before_ms) / (many[0] * seconds))
                found["api"].append(
                    others.measure(partial(node.actor("replicated").add, 1), seconds)
                )
                for name, figures in _measure_others(ray, seconds, directory).items():
                    found[name].append(figures)
            progress(f"making {sleeping} actors")
            _add_sleepers(recorder, caller, sleeping, clients[0], homes[0])
        for client in clients:
            client.close()
    for name, rounds in found.items():
        for place, (end, unit) in enumerate((("rate", "calls/s"), ("p50", "ms"), ("p99", "ms"))):
            recorder.add(f"{name}_{end}", unit, [figures[place] for figures in rounds])
    recorder.add("many_cpu_per_call", "us", cpu_us)
    for name, values in limits_us.items():
        recorder.add(name, "us", values)
    for name, sync in (("sync", "sync_small_transaction"), ("shared_sync", "shared_sync")):
        each = zip(found["replicated"], limits_us["link_round_trip"], limits_us[sync], strict=True)
        ratios = [1000 * p50 / (link_us + sync_us) for (_, p50, _), link_us, sync_us in each]
        recorder.add(f"replicated_over_link_and_{name}", "ratio", ratios)
    return recorder.finish()


def _measure_limits(seconds: float, directory: Path | None) -> dict[str, float]:
    """Measure a round trip and a disk sync in microseconds; called in each round, as speeds drift.

    `shared_sync` is a sync while the other hosts sync too, since here they all share one disk.
    """
    hosts = len(HOSTS["replicated"])
    with multiprocessing.get_context("spawn").Pool(hosts) as pool:
        shared = pool.starmap(measure_syncs, [(seconds / 2, directory)] * hosts)
    return {
        "shared_sync": median(map(median, shared)),
        "link_round_trip": measure_links(seconds)["request_p50_us"],
        "sync_small_transaction": median(measure_syncs(seconds, directory)),
    }


def _deploy(clients: Sequence[NodeClient]) -> None:
    peers = [client.info.peer_id for client in clients]
    source = Path(programs.__file__).read_text()
    for client in clients[1:]:
        client.call(actor_routes.CONSENT, ActorConsent(peers[0], True))
    owner = clients[0]
    owner.call(actor_routes.DEPLOY, ActorOrder("caller", source, class_name="Caller"))
    for name, numbers in HOSTS.items():
        hosts = tuple(peers[number] for number in numbers)
        owner.call(actor_routes.DEPLOY, ActorOrder(name, source, class_name="Counter", hosts=hosts))
        owner.call(actor_routes.MOVE, ActorMove(name, hosts[0]))


def find_ray_obstacle() -> str:
    """The reason why Ray cannot be isolated from the network here; empty if it can."""
    try:
        done = subprocess.run([*ISOLATED, "true"], capture_output=True, text=True, check=False)
    except OSError as error:
        said = f"{ISOLATED[0]}: {error.strerror}"
    else:
        if not done.returncode:
            return ""
        said = done.stderr.strip()[-200:]
    return f"it would call cloud metadata addresses, and no network namespace can be made ({said})"


def _measure_others(
    ray: Path | None, seconds: float, directory: Path | None
) -> dict[str, list[float]]:
    found: dict[str, list[float]] = {}
    for kind, python in {"http": sys.executable, **({"ray": str(ray)} if ray else {})}.items():
        with tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder:
            command = [
                *(ISOLATED if kind == "ray" else ()),
                python,
                "-P",
                others.__file__,
                kind,
                str(seconds),
                folder,
            ]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Problem("bench-actors", f"{kind} failed: {done.stderr[-300:]}", where=python)
        found |= json.loads(done.stdout.splitlines()[-1])
    return found


def _add_sleepers(
    recorder: FigureRecorder, caller: ActorRef, count: int, client: NodeClient, home: Home
) -> None:
    memory = client.status().rss_bytes
    disk = _measure_file(home)
    for first in range(0, count, MANY):
        caller.wake("local", first, min(count, first + MANY))
    recorder.add("rss_before_sleepers", "MiB", [memory / _MIB])
    recorder.add("rss_with_sleepers", "MiB", [client.status().rss_bytes / _MIB])
    recorder.add("disk_per_sleeper", "bytes", [(_measure_file(home) - disk) / count])


def _measure_file(home: Home) -> int:
    """The size of the actors' database, including the pages still in its write-ahead log.

    It is read from a copy, because the node has locked the file.
    """
    with tempfile.TemporaryDirectory(prefix="econode-bench-") as folder:
        for path in home.path.glob(f"{home.actors_path.name}*"):
            shutil.copy(path, folder)
        with closing(sqlite3.connect(Path(folder) / home.actors_path.name)) as db:
            query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
            return db.execute(query).fetchone()[0]
