"""Lists the kinds of things that a node can prove, such as a task's result. Both the client and the
node's code that checks proofs use the list."""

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
