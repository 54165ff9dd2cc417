"""Runs a command at a seller. `econode exec`, `econode.commands` and the MCP tools all use this.

A command passes five stages, each in its folder: `describe`, `place`, `pack`, `run` and `deliver`.
`stages` opens the job, and `single_command` leads it through them, with `preparation` for placing
and packing. `sweeps`, `chains`, `checks`, `workspaces` and `earlier_jobs` use the same stages for
`--each`, `--after`, `--check`, steps and `econode job`. All go through a `link` to the user's node,
and write to a `display`.

Like `ssh`, this code owns its process's folder, variables, streams and signals. Programs therefore
run it in a process of its own, the `helper`.
"""
