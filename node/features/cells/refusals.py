"""Explains why a committee refused a change to a cell (a small replicated value), and what the user
can do about it, for each reason code."""

EXPLAINED = {
    "not_a_writer": (
        "the cell's owner has not given this account write access",
        "ask the owner to run `cell allow` with this node's PeerId",
    ),
    "wrong_revision": (
        "the cell's revision has changed: somebody else has written it",
        "read it with `econode cell get NAME`, and try again",
    ),
    "reserved_cell": (
        (
            "only `econode actor` may write under actors/ and prepaid/, and only the cell's owner"
            " under names/"
        ),
        "choose another name",
    ),
    "unknown_cell": ("there is no such cell, or it has expired", "see `econode cell list`"),
    "nothing_to_change": (
        "that account's write access is already as requested",
        "see `econode cell list`",
    ),
    "too_many_cells": (
        "this committee's storage for cells is full",
        "delete some: econode cell delete NAME",
    ),
}
