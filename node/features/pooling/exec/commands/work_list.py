"""The inputs of `econode exec --each`, from which each idle core takes the next.

A command has effects, so unlike an Executor's call it is never raced, and runs again only if its
machine has failed it.
"""

import threading
from collections import Counter, defaultdict, deque
from collections.abc import Iterable

from econode.exec.resuming import Item

HOME = ""
"""Stands for this machine where others have a PeerId."""


class WorkList:
    """A thread-safe queue of inputs. Each worker calls `join` first, and `leave` last."""

    def __init__(self, items: Iterable[Item]) -> None:
        self._changed = threading.Condition()
        self._unrestricted = deque[Item]()
        self._restricted = deque[Item]()
        """Items that only some machines may run: retries first, then the local-only ones."""
        for item in items:
            queue = self._restricted if item.is_local_only else self._unrestricted
            queue.append(item)
        self._handed_over = defaultdict[str, deque[Item]](deque)
        """Items that have left a busy seller's queue, by the idle machine that is to run them."""
        self._running = 0
        self._workers = Counter[str]()
        self._idle = Counter[str]()
        self.is_stopped = False

    def join(self, machine: str) -> None:
        with self._changed:
            self._workers[machine] += 1

    def leave(self, machine: str) -> None:
        with self._changed:
            self._workers -= Counter([machine])
            self._requeue_orphans(machine)
            self._changed.notify_all()

    def take(self, machine: str) -> Item | None:
        """Wait for an item that this machine may run; None once there can be no more."""
        with self._changed:
            self._idle[machine] += 1
            self._changed.wait_for(lambda: self._find_runnable(machine) or self._is_over())
            self._idle[machine] -= 1
            if item := self._find_runnable(machine):
                queue = self._handed_over[machine] or self._choose_queue(item)
                queue.remove(item)
                self._running += 1
            return item

    def finish(self, item: Item, failed_machine: str | None = None) -> None:
        """End a run. If its machine has failed it, the item waits for another."""
        with self._changed:
            self._running -= 1
            if failed_machine is not None:
                item.failed_machines.add(failed_machine)
                self._restricted.appendleft(item)
            if failed_machine is not None or not self._running:
                self._changed.notify_all()

    def hand_over(self, item: Item, machine: str) -> None:
        """End a run that never started, and give its item to this machine."""
        with self._changed:
            self._running -= 1
            item.moves += 1
            self._handed_over[machine].append(item)
            self._requeue_orphans(machine)
            self._changed.notify_all()

    def _requeue_orphans(self, machine: str) -> None:
        if not self._workers[machine]:
            for item in self._handed_over.pop(machine, ()):
                self._choose_queue(item).appendleft(item)

    def _choose_queue(self, item: Item) -> deque[Item]:
        is_restricted = item.is_local_only or item.failed_machines
        return self._restricted if is_restricted else self._unrestricted

    def count_workers(self, machine: str) -> int:
        with self._changed:
            return self._workers[machine]

    def count_idle(self, machine: str) -> int:
        with self._changed:
            return self._idle[machine]

    def has_idle_elsewhere(self, machine: str) -> bool:
        with self._changed:
            return self._idle.total() > self._idle[machine]

    def wait(self, seconds: float) -> bool:
        """Whether the work is over within this time."""
        with self._changed:
            return self._changed.wait_for(self._is_over, seconds)

    def stop(self) -> None:
        with self._changed:
            self.is_stopped = True
            self._changed.notify_all()

    def _find_runnable(self, machine: str) -> Item | None:
        if self.is_stopped:
            return None
        if handed_over := self._handed_over[machine]:
            return handed_over[0]
        for item in self._restricted:
            if machine not in item.failed_machines and (machine == HOME or not item.is_local_only):
                return item
            if not item.failed_machines:  # all further ones stay at home, too
                break
        return self._unrestricted[0] if self._unrestricted else None

    def _is_over(self) -> bool:
        if self.is_stopped:
            return True
        has_work = self._running or any(map(self._find_runnable, self._workers))
        return not has_work
