"""The protocol logic, without I/O: messages and the time come in, and decisions (`Step`s) go out.

`router` decodes a peer's frame and passes it to a committee's consensus core (`pbft/`). `ledger/`
executes each committed batch, and lists the actions that it awaits from each account (duties).
`agents/` decides how this node answers them. ARCHITECTURE.md lists the other subjects.
"""
