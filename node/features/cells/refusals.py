"""Refusals about cells: reason -> what it means, remedy."""

EXPLAINED = {
    "not_a_writer": (
        "the cell's owner has not named this account as a writer",
        "have the owner allow it there: cell allow, and this node's PeerId",
    ),
    "wrong_revision": (
        "the cell has another revision by now: somebody else has written it",
        "look with `econode cell get NAME`, and decide again",
    ),
    "reserved_cell": (
        "`econode actor` alone writes under actors/ and prepaid/, a cell's owner under names/",
        "choose another name",
    ),
    "unknown_cell": ("there is no such cell, or its time is over", "see `econode cell list`"),
    "nothing_to_change": ("that account may, or may not, already", "see `econode cell list`"),
    "too_many_cells": (
        "the cells of this committee take all the room there is for them",
        "delete some: econode cell delete NAME",
    ),
}
