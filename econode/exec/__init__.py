"""Runs a command at a seller. `econode exec`, `econode.commands` and the MCP tools all use this.

`starting` opens a job, `auction` ranks the sellers, and `single` places and follows the command.
It uses the three parts of a `launch`: `checking` probes the sellers, `packing` packs the project,
and `orders` makes the orders. `returning` serves jobs that began earlier. All go through a `link`
to the user's node, and write to a `display`.

Like `ssh`, this code owns its process's folder, variables, streams and signals. Programs therefore
run it in a process of its own, the `helper`.
"""
