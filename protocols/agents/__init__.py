"""A seller's and checker's own decisions: pure functions of a committee's state.

The agent is the part of a node that bids for tasks, runs them and checks others' results. `plan`
turns the actions that tasks await from it (its duties) into operations, with prices from
`policy` and `strategies`. `ranking/` ranks agents for a buyer. None of this is consensus: the node
submits the operations as any account could.
"""
