"""Distinguishes a stopped node from one that is still starting or does not respond."""

import time

from node.client.client import NodeClient, connect
from node.home.folder import Home
from node.problem import Problem

_START_SECONDS_MAX = 60.0
_POLL_SECONDS = 0.2


def find_node(home: Home) -> NodeClient | None:
    """Connect to the node of `home` (its data directory), waiting while it starts.

    Returns None if no process uses the home. Raises Problem if a process does, but does not respond
    in time.
    """
    until_s = time.monotonic() + _START_SECONDS_MAX
    while True:
        try:
            return connect(home)
        except Problem as problem:
            if problem.type != "not-running":
                raise
        if is_free(home, until_s):
            return None


def is_free(home: Home, until_s: float) -> bool:
    """Whether no process holds the lock on the home.

    If one does, this pauses briefly before it returns False, or raises Problem once
    `time.monotonic` has passed `until_s`.
    """
    try:
        with home.lock():
            return True
    except Problem as problem:
        if problem.type != "home-in-use" or time.monotonic() > until_s:
            raise
    time.sleep(_POLL_SECONDS)
    return False
