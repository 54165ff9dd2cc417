"""A base class for services that wake up whenever a committee's state changes."""

import trio

from protocols.step import BatchToStore, Certified, Transferred


class Woken:
    """A `Listener` (`node/pbft/driver.py`) that sets the event `_news` on each change.

    The subclass's task waits for `_news`, replaces it with a new event, and reads the state.
    """

    def __init__(self) -> None:
        self._news = trio.Event()

    def on_executed(self, executed: BatchToStore) -> None:
        if self._is_concerned():
            self._news.set()

    def _is_concerned(self) -> bool:
        """Whether an executed batch should wake the subclass's task.

        A subclass overrides this to return False when there is certainly no work.
        """
        return True

    def on_transferred(self, transferred: Transferred) -> None:
        self._news.set()

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: a certificate does not change the state."""
