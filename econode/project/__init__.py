"""The rules for a user's project folder, which `econode exec` and the Executor share.

`filtering`, `ignoring` and the modules about secrets decide which files may leave this machine.
`policy` decides which of a seller's changes arrive, by `file_kinds`, `file_sets`, `saved_models`
and `open_files`.
`writing` puts them in place. `distributions` reads installed packages, and `locking` finds their
wheels for a seller, the `target`.
"""
