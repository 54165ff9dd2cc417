"""Tasks: submitting work, following it and fetching its results.

A request goes from `handlers` to `service`. `specs` turns it into task specifications, `pacing`
limits them to the available credits, and the node submits them to the committee. A task's state is
read back from the node's ledger database, and its result is fetched from the nodes that hold it.
Background services send decryption keys, count votes, copy slow tasks and explain failures.
`commands` holds `econode task` and `econode run`.

`jobs/` keeps the record and the budget of any larger piece of work, commands included. The other
folders supply large `files/`, `forecasts/`, `wishes/` for missing sellers, and the `history/`.
"""
