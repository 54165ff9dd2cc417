"""Tracks which of this node's capabilities can run now.

The node does not bid for the others, and after a while withdraws their offers until they recover.

A missing program or module is noticed without running it. A service that cannot be reached, or a
capability that keeps failing, is paused, each time for twice as long, and then tried once more.
"""

import errno
import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import trio

from node.agents.work.context import NO_FILE
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.programs import find_flaw
from node.sandbox.packages.interpreters import OWN

if TYPE_CHECKING:
    from node.agents.work.executor import FailedRun
    from node.home.capability import CapabilitySpec

logger = logging.getLogger("econode.agent")

LOOK_SECONDS = 5.0
CONNECT_SECONDS_MAX = 3.0
PASSING_MAX, FAILURES_MAX = 3, 10
"""A capability is paused after PASSING_MAX consecutive transient failures, or FAILURES_MAX
consecutive failures of any kind.

Rejected inputs and exceeded limits do not count: a buyer can cause those at will.
"""
PAUSE_SECONDS_MIN = 5.0
PAUSE_SECONDS_MAX = 900.0
OFFER_SECONDS = 30.0
"""A capability's offer is withdrawn only after it has been unable to run for this long, because the
committee picks checkers among the nodes that offer the capability.
"""


@dataclass(slots=True)
class _State:
    """The health of one capability.

    `obstacle` says why it cannot run, and `since` from when (trio's clock). It is not checked again
    before `paused_until`. `transient_failures` counts consecutive transient failures, `failures`
    all consecutive ones, and `pauses` the pauses since it last worked.
    """

    obstacle: str = ""
    since: float = float("-inf")
    paused_until: float = float("-inf")
    transient_failures: int = 0
    failures: int = 0
    pauses: int = 0


class CapabilityHealth:
    """The health of one executor's capabilities. `on_change` is called when any changes."""

    def __init__(self, specs: Iterable[CapabilitySpec], folder: Path) -> None:
        self._specs = {spec.id: spec for spec in specs}
        self._folder = folder
        self._states = {id_: _State() for id_ in self._specs}
        self.on_change: list[Callable[[], None]] = []
        for id_, spec in self._specs.items():
            obstacle = "not checked yet" if spec.kind == "http" else find_flaw(spec.target, folder)
            if obstacle:
                self._states[id_].obstacle = obstacle
                if spec.kind != "http":
                    self._log_state(id_)

    def add(self, spec: CapabilitySpec) -> None:
        """Add a capability, which counts as able to run."""
        self._specs[spec.id] = spec
        self._states[spec.id] = _State()
        self._report_change(spec.id)

    def remove(self, capability: bytes) -> None:
        del self._specs[capability], self._states[capability]

    def can_run(self, capability: bytes) -> bool:
        state = self._states.get(capability)
        return state is not None and not state.obstacle

    def get_obstacle(self, capability: bytes) -> str:
        """Why the capability cannot run; empty if it can."""
        state = self._states.get(capability)
        return "" if state is None else state.obstacle

    def is_offered(self, capability: bytes) -> bool:
        state = self._states.get(capability)
        if state is None:
            return False
        if not state.obstacle:
            return True
        return trio.current_time() - state.since < OFFER_SECONDS

    def list_alarms(self) -> list[str]:
        """An alarm for each capability that cannot run."""
        return sorted(
            f"capability {self._specs[id_].name} cannot run, so it gets no work: {state.obstacle}"
            for id_, state in self._states.items()
            if state.obstacle
        )

    def note(self, capability: bytes, failed: FailedRun | None) -> None:
        """Note how a run ended; None if it succeeded."""
        state = self._states.get(capability)
        if state is None:
            return  # it was removed meanwhile
        if failed is None:
            was_unavailable = bool(state.obstacle)
            self._states[capability] = _State()
            if was_unavailable:
                self._report_change(capability)
            return
        if failed.rejection or failed.limit or failed.reason == NO_FILE:
            state.transient_failures = 0
            return
        state.failures += 1
        state.transient_failures = state.transient_failures + 1 if failed.is_passing else 0
        if not state.obstacle and (
            state.transient_failures >= PASSING_MAX or state.failures >= FAILURES_MAX
        ):
            state.obstacle = f"it keeps failing: {failed.reason}: {failed.detail}"
            pause_s = min(PAUSE_SECONDS_MIN * 2**state.pauses, PAUSE_SECONDS_MAX)
            state.paused_until = trio.current_time() + pause_s
            state.pauses = min(state.pauses + 1, 16)
            state.since = trio.current_time()
            self._report_change(capability)

    async def run(self) -> None:
        """Check all capabilities periodically, until cancelled."""
        while True:
            for id_ in list(self._specs):
                await self._check_capability(id_)
            await await_beat(LOOK_SECONDS)

    async def _check_capability(self, id_: bytes) -> None:
        spec = self._specs.get(id_)
        state = self._states.get(id_)
        if spec is None or state is None or trio.current_time() < state.paused_until:
            return
        if spec.kind == "http":
            obstacle = await find_silence(str(spec.target)) if state.obstacle else None
        else:
            obstacle = await trio.to_thread.run_sync(self._find_flaw, spec)
        if self._states.get(id_) is state and (obstacle or "") != state.obstacle:
            # The failure counts are kept, so that one more failure pauses it again, for longer.
            if not state.obstacle:
                state.since = trio.current_time()
            state.obstacle = obstacle or ""
            self._report_change(id_)

    def _find_flaw(self, spec: CapabilitySpec) -> str | None:
        """Why the capability's program is unusable, or None.

        For a Python other than the node's, check the interpreter: the owner may remove it at any
        time.
        """
        if spec.interpreter == OWN:
            return find_flaw(spec.target, self._folder)
        return find_flaw((spec.interpreter.executable,), self._folder)

    def _report_change(self, id_: bytes) -> None:
        self._log_state(id_)
        self.tell_change()

    def tell_change(self) -> None:
        """Call the `on_change` callbacks, so that the sellers update their offers."""
        for callback in self.on_change:
            callback()

    def _log_state(self, id_: bytes) -> None:
        name = self._specs[id_].name
        obstacle = self._states[id_].obstacle
        if obstacle:
            logger.warning(
                "capability %s cannot run, so it gets no work: %s",
                name,
                obstacle,
                extra=about("capability_away", capability=id_),
            )
        else:
            logger.info(
                "capability %s can run", name, extra=about("capability_back", capability=id_)
            )


async def is_port_closed(url: str) -> bool:
    """Whether the system refuses connections to a program at an IPv4 address, as it does once the
    program has ended. It accepts them for a program that is busy or stopped. A timeout or another
    error proves nothing, since this node may be the one that is overloaded.
    """
    parts = urlsplit(url)
    try:
        with trio.move_on_after(CONNECT_SECONDS_MAX), trio.socket.socket() as probe:
            await probe.connect((parts.hostname, parts.port))
    except OSError as error:
        return error.errno == errno.ECONNREFUSED
    return False


async def find_silence(url: str) -> str | None:
    """Why the service at `url` accepts no connection; None if it does. Sends no request."""
    parts = urlsplit(url)
    assert parts.hostname is not None
    port = parts.port or (443 if parts.scheme == "https" else 80)
    with trio.move_on_after(CONNECT_SECONDS_MAX):
        try:
            stream = await trio.open_tcp_stream(parts.hostname, port)
        except (OSError, UnicodeError) as error:  # UnicodeError: an invalid host name
            return f"its service cannot be reached: {error}"
        await stream.aclose()
        return None
    return f"its service does not answer within {CONNECT_SECONDS_MAX:.0f} s"
