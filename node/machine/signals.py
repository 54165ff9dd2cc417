"""Context managers that install signal handlers for the duration of a block."""

import signal
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager

from node.machine.interrupts import end_at_once

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


@contextmanager
def handle_signals(numbers: Iterable[int], handler: Callable[[int], object]) -> Iterator[None]:
    """Call `handler` with the number of each of these signals; then restore the former handlers."""
    former_handlers = {
        number: signal.signal(number, lambda signum, _: handler(signum)) for number in numbers
    }
    try:
        yield
    finally:
        for number, former in former_handlers.items():
            signal.signal(number, former)


def stop_on_signal(stop: Callable[[], object]) -> AbstractContextManager[None]:
    """Call `stop` at the first Ctrl-C or SIGTERM. The second one ends the process at once."""

    def handle(_: int) -> None:
        for number in _STOP_SIGNALS:
            signal.signal(number, end_at_once)
        stop()

    return handle_signals(_STOP_SIGNALS, handle)
