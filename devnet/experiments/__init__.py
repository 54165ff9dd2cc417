"""Seeded experiments on the real rules, without nodes: collusion, votes, learning and `ask`."""
