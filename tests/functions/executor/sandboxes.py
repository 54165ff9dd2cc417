"""Repeats differential tests with a partner that has containers, and with one that has none."""

import pytest

from tests.sandbox.containers.running import require_containers

SANDBOXES = ["container", pytest.param("landlock", marks=pytest.mark.full)]


def choose_sandbox(sandbox):
    """The variables for the nodes and the programs."""
    if sandbox == "landlock":
        return {"SANDBOX": sandbox, "ECONODE_SHARING_COMMANDS": "off"}
    require_containers()
    return {"SANDBOX": sandbox}
