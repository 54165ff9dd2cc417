"""Support for light nodes, which buy and sell without holding a committee's log.

On a full node, `briefing.py` sends each subscribed light node briefs (updates about the batches
that concern it), and passes its questions to `answers.py`. On a light node, `proofs.py` fetches
proofs from members and verifies them.
"""
