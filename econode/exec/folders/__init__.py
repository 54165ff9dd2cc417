"""Carries a project's folder to a seller, and a command's changes back. All functions block.

`econode.project` has the rules. `econode.exec.formats.manifest` explains chunks and recipes.

At the buyer, `consent` finds the `scope` that a seller may get, and `scanning` lists it. A
`baseline` records what a run started from. `delivery` downloads the run's changes, and after
`judging` passes each to `placing` or to `held`. `accepting` applies held changes later.

`node.exec.folders` has the seller's side.
"""
