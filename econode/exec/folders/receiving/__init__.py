"""Brings a run's changes into the buyer's project.

`delivery` downloads the changes, and after `judging` passes each to `placing` or to `held`.
`accepting` applies held changes later, and `undoing` takes a delivery back.
"""
