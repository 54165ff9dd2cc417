"""Sends the rest of the user's system while a detached job already runs.

A note in the project's history lets `job logs --follow` go on with that, if the command that began
the job was ended first.
"""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress

import msgspec

from econode.exec.display import Display, ProgressMeter, format_bytes
from econode.exec.folders.history import ProjectHistory
from econode.exec.formats.messages import OFFSET_PAST_LOG_END
from econode.exec.pack.system_supply import SystemSupplier, send_lacking
from econode.exec.run.remote_command import RemoteCommand
from econode.exec.system.listings import PartCache, PartSummary
from econode.exec.system.parts import SystemFolder
from econode.exec.system.reading import ListedPart
from econode.functions.termination import start_thread
from econode.problem import Problem
from econode.text.wording import flag

_TOPIC = "job late system"
_POLL_SECONDS = 0.25


def note_unsent(history: ProjectHistory, job: str, supplier: SystemSupplier) -> None:
    listings = [(x.cache.part, x.recipe) for x in supplier.parts if isinstance(x, ListedPart)]
    history.put(_TOPIC, {job.encode(): msgspec.msgpack.encode(listings)})


def send_rest(
    history: ProjectHistory,
    job: str,
    command: RemoteCommand,
    supplier: SystemSupplier,
    display: Display,
) -> bool:
    """Return True once the seller has all, or False at the job's end. Raises Problem."""

    def make_meter(size: int) -> ProgressMeter:
        display.print_status_once(
            f"the rest of your system follows ({format_bytes(size)}), so keep this machine on; "
            + flag("--no-system")
            + " runs a job without it"
        )
        return ProgressMeter(display, "sending the rest of your system:", size)

    sent = _begin_sending(supplier, display, make_meter)
    try:
        while not (is_whole := sent.done() and sent.exception() is None):
            if command.poll(OFFSET_PAST_LOG_END).outcome is not None:
                break
            if not sent.done():
                wait([sent], _POLL_SECONDS)
                continue
            display.print_status_once(
                f"not all of your system can go ({sent.exception()}). The job gets each file as it"
                " reads it, so keep this machine on until it ends"
            )
            time.sleep(4 * _POLL_SECONDS)
    except (Problem, KeyboardInterrupt):
        display.print_status(
            "the job goes on, but is frozen at no cost once it lacks a file. `econode job logs -f"
            f" {job}` sends the rest, and `econode job cancel {job}` ends it"
        )
        raise
    finally:
        supplier.stop()
    history.forget(_TOPIC, [job.encode()])
    return is_whole


@contextmanager
def resume(
    history: ProjectHistory, job: str, command: RemoteCommand, display: Display
) -> Iterator[None]:
    """During the block, supply a job whose system has not fully arrived."""
    parts = []
    if stored := history.get(_TOPIC, job.encode()):
        with suppress(FileNotFoundError, msgspec.DecodeError):
            listings = msgspec.msgpack.decode(stored, type=list[tuple[SystemFolder, bytes]])
            parts = [ListedPart(PartCache(x), PartSummary(0, 0, recipe=y)) for x, y in listings]
        if not parts:
            display.print_status_once(
                "the listing of your system is gone, so the job gets no more files. If it is"
                " frozen for one, cancel it, and run it again"
            )
    if not parts:
        yield
        return
    supplier = SystemSupplier(command.seller, parts, display)
    supplier.start()
    _begin_sending(
        supplier, display, lambda _: ProgressMeter(None, "")
    )  # a bar would mix with the log
    try:
        yield
    finally:
        supplier.stop()


def _begin_sending(
    supplier: SystemSupplier, display: Display, make_meter: Callable[[int], ProgressMeter]
) -> Future[None]:
    sent = Future[None]()

    def send() -> None:
        try:
            send_lacking(supplier.seller, supplier.parts, display, make_meter, supplier.give_way)
            sent.set_result(None)
        except (Problem, OSError) as error:
            sent.set_exception(error)

    start_thread(send)
    return sent
