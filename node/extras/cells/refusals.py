"""Explains why a committee refused a change to a cell (a small replicated value), and what the user
can do about it, for each reason code."""

EXPLAINED = {
    "not_a_writer": (
        "the owner of the cell (a shared, named value) has not given this account write access",
        "ask the owner to run `cell allow` with this node's PeerId",
    ),
    "wrong_revision": (
        (
            "the cell (a shared, named value) no longer has the expected revision: somebody else"
            " has written it"
        ),
        "read it with `econode cell get NAME`, and try again",
    ),
    "reserved_cell": (
        (
            "that cell name is reserved: only `econode actor` may write names that begin with"
            " actors/ or prepaid/, and only the owner those that begin with names/"
        ),
        "choose another name",
    ),
    "unknown_cell": (
        "there is no such cell (shared, named value), or it has expired",
        "see `econode cell list`",
    ),
    "nothing_to_change": (
        "that account's write access to your cells (shared, named values) is already as requested",
        "see `econode cell list`",
    ),
    "too_many_cells": (
        "this committee's storage for cells (shared, named values) is full",
        "delete some: econode cell delete NAME",
    ),
}
