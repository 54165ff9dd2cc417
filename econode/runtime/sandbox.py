"""Describes the sandbox around this process, and the buyer's folder that a function asks for.

An Executor appends `_TRAILER_LABEL` and the path of its working folder to each pickled function.
Unpickling ignores them, and so do sellers of release 0.3.0. Only a function with a folder runs in a
container, keeps its state between calls, and waits for missing files: earlier buyers expect none of
that.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

TRAILER_BYTES_MAX = 8_192
_TRAILER_LABEL = b"\0econode/folder/1\0"


def append_folder(pickled: bytes, folder: str) -> bytes:
    return pickled + _TRAILER_LABEL + os.fsencode(folder) + b"\0"


def parse_folder_trailer(function: bytes) -> str:
    """The untrusted path at the end of a function's file; empty if it has none."""
    _, label, path = function[-TRAILER_BYTES_MAX:].rpartition(_TRAILER_LABEL)
    return os.fsdecode(path[:-1]) if label and path.endswith(b"\0") else ""


@dataclass(slots=True)
class SandboxFacts:
    is_container: bool = False
    proxy_port: int | None = None
    """The port of the proxy on a container's loopback, if the seller grants the network."""
    buyers_folder: str = ""
    list_touched: Callable[[], Mapping[str, Sequence[int] | None]] | None = None
    """Asks the node which paths the call has touched; None if the folder has no buyer's files."""
    redirect: Callable[[str], str] = str
    """In a check on the buyer's machine: where the file for an absolute path was written."""


SANDBOX = SandboxFacts()
