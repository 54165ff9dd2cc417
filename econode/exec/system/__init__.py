"""Lists this machine's system, so that a command can run in a copy of it.

`parts` and `installations` say which folders count. `walking` applies each part's allow list, and
`screening` searches what no package owns. `listings` hashes and caches the result, and `reading`
is the only way in which a file's content leaves.
"""
