"""Runs a command at a seller. `econode exec`, `econode.commands` and the MCP tools all use this.

A command passes five stages, each in its folder: `describe`, `place`, `pack`, `run` and `deliver`.
The module `stages` leads it through them. `sweeps`, `chains`, `checks` and `workspaces` use the
same stages for `--each`, `--after`, `--check` and steps. All go through a `link` to the user's
node, and write to a `display`.

Like `ssh`, this code owns its process's folder, variables, streams and signals. Programs therefore
run it in a process of its own, the `helper`.
"""
