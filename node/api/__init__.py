"""The node's local HTTP API: access checks, routes, the OpenAPI document and event streams.

`server` passes each request through `guard` (token and limits) and `idempotency` (safe retries) to
a handler, which calls a service. `bodies` encodes the response and `problems` encodes a failure.
`event_stream` sends the events that `feeds` reads.
"""
