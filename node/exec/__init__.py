"""Runs unmodified programs at a partner: `econode exec`.

The command line (`commands/`) calls `econode.exec`, which reads and writes the project's files.
Its node (`buyer/`) finds sellers, buys the run, and passes the command's requests through the
`channel`. The `seller/` answers them, and runs the program in a container. `http/` starts commands
for callers that upload their files.

At the seller, orders wait in `queue/`. `folders/`, `environments/` and `system/` rebuild what their
namesakes in `econode/exec/` have sent.
"""
