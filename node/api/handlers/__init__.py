"""HTTP handlers for the core of the node's local API, such as status, balances and access tokens.

The handlers of each feature are in its own folder.
"""
