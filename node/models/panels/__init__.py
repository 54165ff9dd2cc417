"""Panels: aliases for several models, which answer one chat together.

A `session` asks the members, by the panel's way. `ballot` counts their answers, in one
`spelling`, and `weights` grades them on questions with known answers.
"""
