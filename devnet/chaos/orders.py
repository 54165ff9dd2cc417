"""Reads the faults that a user types while a devnet runs: `kill 3`, `partition 1 2`, `heal`."""

import threading
from collections.abc import Callable, Iterable, Mapping

import msgspec

from devnet.chaos.conductor import ChaosConductor
from devnet.chaos.plan import SECONDS_MAX, ChaosFault, Disturbance, check_fault
from node.problem import Problem

ORDERS = "kill, pause, partition, slow, corrupt, clock"
HELP = f"type what happens to which nodes ({ORDERS}), like: kill 3, or: partition 1 2; then: heal"
HEAL = "heal"
FAULTS: Mapping[str, ChaosFault] = {
    "kill": ChaosFault(what="kill", nodes=("any",)),
    "pause": ChaosFault(what="pause", nodes=("any",)),
    "partition": ChaosFault(what="partition", nodes=("any",)),
    "slow": ChaosFault(what="disturb", nodes=("any",), by=Disturbance(delay_ms=300, jitter_ms=100)),
    "corrupt": ChaosFault(what="disturb", nodes=("any",), by=Disturbance(damaged_ppm=10_000)),
    "clock": ChaosFault(what="clock", nodes=("any",)),
}


def read_order(text: str, nodes: int) -> ChaosFault:
    """Parse a command such as `kill 3` into a fault that lasts until `heal`. Raises Problem."""
    verb, *named = text.split()
    if verb not in FAULTS or not named:
        raise Problem("usage", f"no order: {text}", remedy=HELP)
    fault = msgspec.structs.replace(FAULTS[verb], for_s=SECONDS_MAX)
    try:
        numbers = [int(word) if word.isdecimal() else word for word in named]
        fault = msgspec.convert(msgspec.to_builtins(fault) | {"nodes": numbers}, ChaosFault)
    except ValueError:
        raise Problem(
            "usage",
            f"no nodes: {' '.join(named)}",
            remedy=f'numbers from 1 to {nodes}, or "leader"',
        ) from None
    check_fault(fault, nodes, text)
    return fault


def listen(
    lines: Iterable[str], conductor: ChaosConductor, nodes: int, tell: Callable[[str], None]
) -> None:
    """Carry out the commands in `lines` in a new thread. When they end, all faults are undone."""

    def obey() -> None:
        for line in lines:
            try:
                if line.strip() == HEAL:
                    conductor.heal()
                elif line.strip():
                    conductor.order(read_order(line.strip(), nodes))
            except Problem as problem:
                tell(problem.render())
        conductor.end_orders()

    threading.Thread(target=obey, name="orders", daemon=True).start()
