"""Calls that go straight to a seller, without a task, and are paid from a tab.

A tab is a payment channel: the buyer puts credits (the cover) in escrow for one seller, and signs a
running total after each call.

On the buying node, `service` passes a call to `buyer`, which chooses a seller from the quotes in
`market` and sends the call to that seller (`suppliers`) over `wire`. On the selling node, `seller`
runs it with one of its `products` and sends a bill. Both store the signed total in `totals`, and
`claims` submits it to the committee for payment.

Sellers publish their prices by `listings/`, and buyers their experience by `ratings/`. Commands,
the Executor's functions and language models are all sold as calls.
"""
