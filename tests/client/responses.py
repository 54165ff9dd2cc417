"""The fields of the node's responses that a fake node must send, but that few tests look at."""

UNASSIGNED = {
    "executor": None,
    "price": None,
    "verifiers": (),
    "checks": "accepted",
    "checked": None,
    "outvoted": (),
}
"""Of a task's status."""
OPENED = {"committee": None, "reserved": (), "notes": ()}
"""Of the response to `POST /v1/tasks`."""
