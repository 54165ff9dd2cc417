"""The part of `exec` in the buyer's node: bids, purchases, and the jobs that outlast a command."""
