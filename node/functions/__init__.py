"""Sends an `econode.Executor`'s function calls straight to a seller, without a task.

The calls travel in packs (batches), which are paid by run time from a tab (a payment channel). A
program asks `sellers` who takes packs, and sends them over a WebSocket (`line`). `purchases` buys
each pack through the feature `calls`. On the selling node, `product` runs it, and `turns` shares
the processes among buyers. See docs/adr/0092-direct-calls-of-functions.md.

`node/native/` runs a function at the seller, and `pythons/` offers that for other Pythons.
"""
