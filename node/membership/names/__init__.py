"""Names: the node's own, which it publishes, and the owner's nicknames for other accounts.

`commands` and the API write the names into a file. `service` publishes the node's own name in its
peer log, and saves the names that other nodes publish, for commands to show.
"""
