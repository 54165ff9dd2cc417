"""The synchronous client of a node's local API that the commands and the devnet use.

`call(route)` in `http` sends any request through the public client package `econode`, and decodes
the response into a struct. `client.NodeClient` and its smaller clients add methods for the routes
that have many callers, or need more than that. `unanswered` keeps a repeated payment from being
made twice.
"""
