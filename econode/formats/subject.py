"""Lists the kinds of record for which a node can issue a signed proof, such as a task's result or
an account's balance. Both the client and the node's code that checks proofs use the list."""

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
    "poll",
]
"""The kinds of things that a node can prove."""
