"""The subjects of proofs, shared by the client and by the node's code that checks proofs."""

from typing import Literal

Subject = Literal[
    "task",
    "result",
    "auction",
    "variable",
    "halt",
    "evidence",
    "members",
    "account",
    "reputation",
    "cell",
]
"""The kinds of things that a node can prove."""
