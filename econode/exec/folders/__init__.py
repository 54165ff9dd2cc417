"""Carries a project's folder to a seller, and a command's changes back. All functions block.

`econode.project` has the rules. `econode.exec.formats.manifest` explains chunks and recipes.

At the buyer, `sending/` lists the `scope` that a seller may get. A `baseline` records what a run
started from, and `receiving/` applies the run's changes. `git/` stands in for the repository.

`node.exec.folders` has the seller's side.
"""
