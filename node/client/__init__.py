"""The synchronous client of a node's local API that the commands and the devnet use.

`client.NodeClient` has a method for each route, and smaller clients for features such as auctions.
`http` sends their requests through the public client package `econode`, and decodes the responses
into structs. `unanswered` keeps a repeated payment from being made twice.
"""
