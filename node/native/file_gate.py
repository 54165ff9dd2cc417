"""Holds back a sandbox's system call that would open a placeholder, until the file has arrived."""

import threading
from contextlib import suppress

import trio

from econode.machine.folder_layout import FolderLayout
from econode.machine.folder_watch import Overflow


class FileGate:
    """Blocks a sandbox's access to a file that its buyer has yet to send.

    `admit` runs in the thread that watches the sandbox, and the rest in the event loop.
    """

    def __init__(self) -> None:
        self.layout: FolderLayout | None = None
        self.awaited_file = ""
        """The file for which a system call is being held back."""
        self._may_hold = False
        self._changed = threading.Condition()
        self._trio_token = trio.lowlevel.current_trio_token()
        self._wait_scope = trio.CancelScope()

    def admit(self, name: str, overwrites: bool) -> None:
        """Return once the sandbox may use the file at this path in its working folder. Blocks."""
        if (layout := self.layout) is None:
            return
        with suppress(Overflow, trio.RunFinishedError):  # the call then fails anyway
            if overwrites:
                layout.note_overwriting(name)
            elif layout.is_untouched_placeholder(name):
                self._block_until_released(name)

    def _block_until_released(self, name: str) -> None:
        with self._changed:
            if self._may_hold:
                self.awaited_file = name
                self._trio_token.run_sync_soon(self._cancel_scope_if_blocked)
                self._changed.wait_for(lambda: not self.awaited_file)

    def cancel_when_blocked(self) -> trio.CancelScope:
        """A scope that is cancelled when a system call is held back."""
        self._wait_scope = trio.CancelScope()
        self._cancel_scope_if_blocked()
        return self._wait_scope

    def _cancel_scope_if_blocked(self) -> None:
        if self.awaited_file:
            self._wait_scope.cancel()

    def release(self, *, may_hold: bool) -> None:
        """Unblock the waiting system call. Later calls are blocked only if `may_hold`."""
        with self._changed:
            self._may_hold = may_hold
            self.awaited_file = ""
            self._changed.notify()
