"""Runs the consensus state machines of `protocols/`, and submits this node's operations.

Peers' frames and the operations that `account` signs go to `driver`, which feeds them to each
committee's core (its PBFT state machine). The driver then syncs votes to `vote_log`, sends
messages, stores executed batches in the ledger, and notifies listeners.
"""
