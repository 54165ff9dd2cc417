"""The interface to a node's service, which systemd or launchd provides."""

import shutil
import subprocess
from pathlib import Path
from typing import Protocol


class Service(Protocol):
    """One home's service, which the file at `path` defines. Its methods raise Problem."""

    path: Path
    starts_at: str
    """The event at which the system starts the service, for messages."""
    diagnosis: str
    """A command that shows why the node has not started."""

    def require_manager(self) -> None:
        """Raise Problem unless this user can have services."""

    def write(self, home: Path) -> list[str]:
        """Write the service's file, and return the names of the variables that it keeps."""

    def start(self) -> None: ...

    def has_failed(self) -> bool: ...

    def stop(self) -> None:
        """Stop the service, even while the system waits to restart it."""

    def remove(self) -> None: ...


def write_private(path: Path, content: bytes) -> None:
    """Write a service's file for its owner alone, since a proxy's address may hold a password."""
    from econode.machine.syncing import write_atomic

    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomic(path, content, mode=0o600)


def run_tool(*command: str) -> subprocess.CompletedProcess[str]:
    if shutil.which(command[0]) is None:
        return subprocess.CompletedProcess(command, 127, "", f"{command[0]} is not installed")
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
