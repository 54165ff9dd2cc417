"""Distinguishes a stopped node from one that is still starting or does not respond."""

import sys
import time

from node.client.client import NodeClient, connect
from node.commands.hints import hint
from node.home.folder import Home
from node.problem import Problem

_START_SECONDS_MAX = 60.0
_SILENT_SECONDS = 3.0
_POLL_SECONDS = 0.2
_WAITING = "waiting for the node to start; it may be asking a question in another terminal"


def find_node(home: Home) -> NodeClient | None:
    """Connect to the node of `home` (its data directory), waiting while it starts.

    Returns None if no process uses the home. Raises Problem if a process does, but does not respond
    in time.
    """
    began_s = time.monotonic()
    should_explain = sys.stderr.isatty()
    while True:
        try:
            return connect(home)
        except Problem as problem:
            if problem.type != "not-running":
                raise
        if is_free(home, began_s + _START_SECONDS_MAX):
            return None
        if should_explain and time.monotonic() >= began_s + _SILENT_SECONDS:
            hint(_WAITING, False)
            should_explain = False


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
