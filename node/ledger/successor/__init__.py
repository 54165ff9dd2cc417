"""Moves a stopped node to a successor: a new network that goes on from the last certified state of
one that has lost its quorum. `protocols.ledger.successor` holds the decisions."""
