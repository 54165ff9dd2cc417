"""The `votes` way of checking: several sellers answer a task, and the majority's answer counts."""

from protocols.ledger.checking.base import Checking


class VotedChecking(Checking):
    name = "votes"
    sealing = "answer"
    opening = "open_answer"
    is_voted = True
