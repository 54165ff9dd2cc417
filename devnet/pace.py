"""Measures how well a devnet's committee keeps working while faults are injected.

It measures how long operations (here, small payments) wait to be ordered by consensus, and how far
the time that the members agree on is from this machine's clock.
"""

import threading
import time

from node.client import client
from node.home.folder import Home
from node.problem import Problem

SOON_S = 1.0
REST_S = 0.2
"""The pause between one probing payment and the next."""
CLOCK_OFF_S_MAX = 60.0
"""How far a batch's agreed time may be from this machine's clock."""


class DevnetPace:
    """The measurements. Call `note` for each operation's wait, and `note_time` for each new
    batch."""

    def __init__(self) -> None:
        self.longest_wait_s = 0.0
        self.clock_off_s = 0.0
        """The largest difference between agreed time and this machine's clock."""
        self._passed_s = self._late_s = 0.0

    def note(self, wait_s: float, rest_s: float = 0.0) -> None:
        """Record that an operation took `wait_s` to be ordered, after a pause of `rest_s`."""
        self._passed_s += wait_s + rest_s
        self._late_s += max(0.0, wait_s - SOON_S)
        self.longest_wait_s = max(self.longest_wait_s, wait_s)

    def note_time(self, at_s: float, time_ms: int) -> None:
        """Record that a batch with the agreed time `time_ms` was reported at `at_s`
        (`time.monotonic`).
        """
        off_s = time_ms / 1_000 - (time.time() - (time.monotonic() - at_s))
        if abs(off_s) > abs(self.clock_off_s):
            self.clock_off_s = off_s

    def compute_served(self) -> float:
        """The share of the time in which an operation was ordered within SOON_S."""
        return 1 - self._late_s / self._passed_s if self._passed_s else 1.0

    def list_faults(self, wait_s_max: float | None, served_min: float) -> list[str]:
        """A message for each measurement that exceeded its limit."""
        faults = []
        served = self.compute_served()
        if wait_s_max is not None and self.longest_wait_s > wait_s_max:
            faults.append(
                f"an operation waited {self.longest_wait_s:.1f} s, {wait_s_max:.1f} s allowed"
            )
        if served < served_min:
            faults.append(f"served {served:.1%} of the time, {served_min:.1%} required")
        if abs(self.clock_off_s) > CLOCK_OFF_S_MAX:
            faults.append(f"agreed time was off by {self.clock_off_s:.0f} s")
        return faults


class Prober(threading.Thread):
    """Makes one small payment after another until `stop`, and records how long each takes.

    The pauses are short, so every stall of the committee shows in some payment's wait.
    """

    def __init__(self, home: Home, to: str, pace: DevnetPace) -> None:
        super().__init__(name="prober", daemon=True)
        self._home = home
        self._to = to
        self._pace = pace
        self._is_stopping = threading.Event()

    def stop(self) -> None:
        """Returns once the last payment was ordered."""
        self._is_stopping.set()
        self.join()

    def run(self) -> None:
        while not self._is_stopping.wait(REST_S):
            began_s = time.monotonic()
            while not self._pay():
                pass
            self._pace.note(time.monotonic() - began_s, REST_S)

    def _pay(self) -> bool:
        """Try to pay; return False to be called again. A retry repeats the same payment."""
        try:
            with client.connect(self._home) as payer:
                payer.transfer(self._to, 1)
        except Problem:  # the request timed out or failed: keep trying
            return self._is_stopping.wait(REST_S)
        return True
