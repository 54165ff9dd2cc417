"""A light node's replacements for consensus and for the replica of all peers' logs.

A light node buys and sells without holding the committee's log. Members send it "briefs", updates
on its own account and tasks, which `following` stores and turns into the state that services read.
`logs` fetches peers' logs on demand, and `seat` stands in for the consensus state machine.
`node/extras/light/` is the members' side.
"""
