"""One owner's machines, which trust each other and work for each other without credits.

`book` keeps their roster, `admission` adds those that join by this node's invitations, and
`exchange` passes the roster on. `joining` is the new machine's side;
`handover` moves the ledger.
"""
