"""The parts of the client behind `Node` and `AsyncNode`, one module for each feature.

    AsyncNode.method -> feature module -> caller -> transport -> the node's HTTP API

`caller` retries a request safely. `transport` is blocking or async behind one coroutine interface,
so each feature is written once. Leases, barriers, counters and elections are built on `cell`.
"""
