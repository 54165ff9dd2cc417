"""The core commands of the `econode` program, built with Typer. Comments call a command a verb.

`tree` assembles them with the features' commands. A typical command parses its arguments
(`reading`), calls the running node's API (`node.client`) or reads the node's files, and prints the
result with `common.show`.

The modules in this folder are the toolkit that commands share, and tab completion. The commands
are grouped by subject:

- `admin/`: setting up, running and diagnosing a node.
- `access/`: tokens, and the servers for AI agents.
- `status/`: the running node's state.
- `peers/`: other nodes' offers, reputation and rights.

`node/membership/commands/` and `node/ledger/commands/` are core commands too.
"""
