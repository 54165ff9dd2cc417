"""Lets a node sell work: it announces the kinds of task (capabilities) that it can run, then bids
for such tasks and runs them.

`econode serve` (in `commands`) starts the owner's program behind a local port, and renews its offer
through the API every second. `service` checks the offer and passes it to the node's agent
(`node.agents`), which publishes it, bids, and sends each input to that port.
"""
