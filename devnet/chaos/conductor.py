"""Starts and ends the faults in a running devnet, as a plan or a user's commands (orders) ask.

`Deeds` applies faults to nodes. `Wires` are the proxies between the nodes, and a `Weather` is the
delay, loss or cut in one direction between two nodes.
"""

import queue
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import permutations
from pathlib import Path

from devnet.chaos.deeds import Deeds
from devnet.chaos.plan import PROCESS_FAULTS, SECONDS_MAX, ChaosFault, ChaosPlan, Disturbance
from devnet.chaos.wires import Way, Weather, Wires
from devnet.manifest import DevnetManifest, get_home, list_detours
from devnet.processes import NodeProcess
from node.home.folder import Home

LOOK_S = 0.05


def open_wires(folder: Path, manifest: DevnetManifest) -> Wires:
    """Start the proxies of a devnet that was created `wired`. The caller must close them."""
    addresses = {
        member.peer: member.address
        for member in get_home(folder, manifest.nodes[0]).load_genesis().members
    }
    targets = {
        node.number: int(addresses[node.peer_id].rpartition("/")[2]) for node in manifest.nodes
    }
    return Wires(list_detours(folder, manifest), targets, manifest.seed or 0)


class ChaosConductor:
    """Starts and ends faults in its own thread, from `begin` until `close`.

    Call `close` only after the nodes have stopped: this thread restarts nodes, and a node dies with
    the thread that started it (`devnet/launcher.py`).
    """

    def __init__(
        self,
        plan: ChaosPlan,
        wires: Wires,
        processes: Sequence[NodeProcess],
        homes: Sequence[Home],
        find_leader: Callable[[], int],
        tell: Callable[[str], None] | None = None,
    ) -> None:
        """`tell` receives a line for each event. If it is given, the user may type commands, and
        the run lasts until `end_orders` is called.
        """
        self.plan = plan
        self.told: list[str] = []
        """A line for each event so far."""
        self.deeds = Deeds(processes, homes, plan.seed, self._tell)
        self._wires = wires
        self._find_leader = find_leader
        self._listener = tell
        self._takes_orders = tell is not None
        self._orders: queue.SimpleQueue[ChaosFault | None] = queue.SimpleQueue()
        """Faults that the user asked for; None means to end all faults."""
        self._rng = random.Random(f"econode/conductor/{plan.seed}")
        self._start_s = 0.0
        self._thread = threading.Thread(target=self._run, name="conductor", daemon=True)
        self._is_closed = threading.Event()
        self._coming = list(plan.faults)
        self._going: list[tuple[float, ChaosFault, tuple[int, ...]]] = []
        self._set_weather()

    def begin(self) -> None:
        """Start injecting faults; the plan's times count from now."""
        self._start_s = time.monotonic()
        self._thread.start()

    def close(self) -> None:
        self._is_closed.set()

    def order(self, fault: ChaosFault) -> None:
        """Start a fault soon. Any thread may call this, `heal` and `end_orders`."""
        self._orders.put(fault)

    def heal(self) -> None:
        self._orders.put(None)

    def end_orders(self) -> None:
        self.heal()
        self._takes_orders = False

    def is_over(self) -> bool:
        idle = not self._coming and not self._going and self._orders.empty()
        return idle and not self._takes_orders

    def _run(self) -> None:
        while not self._is_closed.wait(LOOK_S):
            self._look()

    def _look(self) -> None:
        now_s = time.monotonic() - self._start_s
        while not self._orders.empty():
            fault = self._orders.get()
            if fault is not None:
                self._begin(fault, now_s)
            else:
                self._going = [(now_s, going, numbers) for _, going, numbers in self._going]
        for going in [each for each in self._going if each[0] <= now_s]:
            self._going.remove(going)
            self._do(self.deeds.finish, going[1], going[2])
            self._set_weather()
        for fault in [each for each in self._coming if each.at_s <= now_s]:
            self._coming.remove(fault)
            if again := fault.get_next():
                self._coming.append(again)
            self._begin(fault, now_s)

    def _begin(self, fault: ChaosFault, now_s: float) -> None:
        numbers = self._name(fault)
        if not numbers:
            self._tell(f"skipped: {fault.what} the leader, which is node 1")
            return
        others = f" from {list(fault.others)}" if fault.others else ""
        until = "until healed" if fault.for_s == SECONDS_MAX else f"for {fault.for_s:.1f} s"
        self._tell(f"{fault.what} {list(numbers)}{others} at {now_s:.1f} s {until}")
        self._going.append((now_s + fault.for_s, fault, numbers))
        self._do(self.deeds.begin, fault, numbers)
        self._set_weather()

    def _do(
        self, deed: Callable[[ChaosFault, int], None], fault: ChaosFault, numbers: Sequence[int]
    ) -> None:
        for number in numbers:
            try:
                deed(fault, number)
            except OSError as error:
                self.deeds.faults.append(f"{fault.what} of node-{number} failed: {error}")

    def _name(self, fault: ChaosFault) -> tuple[int, ...]:
        """The numbers of the nodes that a fault hits. Node 1 is the buyer, so faults that stop a
        process leave it out.
        """
        numbers = set()
        for each in fault.nodes:
            if each == "leader":
                numbers.add(self._find_leader())
            elif each == "any":
                numbers.add(self._rng.randint(2, self.plan.nodes))
            else:
                numbers.add(each)
        if fault.what in PROCESS_FAULTS:
            numbers.discard(1)
        return tuple(sorted(numbers))

    def _tell(self, text: str) -> None:
        self.told.append(text)
        if self._listener is not None:
            self._listener(text)

    def _set_weather(self) -> None:
        """Set all connections' conditions from the current faults; where several apply, the last
        wins."""
        everybody = range(1, self.plan.nodes + 1)
        weather = {way: self._get_usual(way) for way in permutations(everybody, 2)}
        for _, fault, numbers in self._going:
            if fault.what in ("partition", "disturb"):
                is_cut = fault.what == "partition"
                now = Weather(cut=True) if is_cut else fault.by.make_weather()
                others = fault.others or tuple(set(everybody) - set(numbers))
                weather |= dict.fromkeys(_list_ways(numbers, others, fault.one_way), now)
        self._wires.set_weather(weather)

    def _get_usual(self, way: Way) -> Weather:
        is_near = any(set(way) <= set(region) for region in self.plan.regions)
        usual: Disturbance = self.plan.near if is_near else self.plan.links
        return usual.make_weather()


def _list_ways(nodes: Sequence[int], others: Sequence[int], one_way: bool) -> Iterator[Way]:
    for node in nodes:
        for other in others:
            if node != other:
                yield node, other
                if not one_way:
                    yield other, node
