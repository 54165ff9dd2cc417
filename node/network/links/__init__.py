"""Connections to peers over libp2p: frames, gossip, relays, and who may connect.

A link is this node's outgoing stream to one peer. `transport` queues an outgoing frame in the
peer's `link`; it is length-prefixed (`framing`), multiplexed (`yamux`), encrypted (`wire`), and
sent over TCP, a WebSocket or a relay. Incoming bytes take the reverse path from `poller`, and wait
in a fair queue (`turns`) until the node handles them.
"""

from node.network.links import _optional
from node.network.links._optional import leave_out_autotls as leave_out_autotls

_optional.replace_missing()
_optional.leave_out_bootstrap()
_optional.ignore_websockets_warnings()
