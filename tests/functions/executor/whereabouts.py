"""Lets a function behave differently on one seller."""

import os
from pathlib import Path


def make_is_at(home):
    """Return a function that says whether it runs in a sandbox of the node with this home."""
    mark = f"/{home.parent.name}/{home.name}/"

    def is_at():
        # A container has the buyer's working folder, and only its mounts name the seller's.
        return mark in os.getcwd() or mark in read_mounts()

    def read_mounts():
        is_contained = os.path.isdir("/run/function")
        return Path("/proc/self/mountinfo").read_text() if is_contained else ""

    return is_at
