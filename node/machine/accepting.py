"""Makes this process's listeners stop accepting connections while file descriptors are scarce.

Libraries create the listeners (trio's, inside py-libp2p and Hypercorn), so this module patches one
method of trio.
"""

import socket
from typing import Any

import trio

from node.machine import open_files

PEERS_KEPT, CLIENTS_KEPT = 1.0, 2.0
"""A listener accepts a connection only while this many times the node's reserve of descriptors
(`open_files.has_room`) is free. The first factor is for peers, the second for API clients. Clients
need more, so that they cannot lock peers out.
"""

_original_accept = trio.SocketListener.accept
_client_listeners: set[Any] = set()


def install(client_listener: socket.socket) -> None:
    """Patch all listeners of this process. `client_listener` is the local API's."""
    _client_listeners.add(client_listener.getsockname())
    trio.SocketListener.accept = _accept_when_descriptors_free  # type: ignore[method-assign]


async def _accept_when_descriptors_free(self: trio.SocketListener) -> trio.SocketStream:
    """Accept once enough descriptors are free. Connections wait in the kernel's queue meanwhile."""
    is_for_clients = self.socket.getsockname() in _client_listeners
    await open_files.wait_for_room(CLIENTS_KEPT if is_for_clients else PEERS_KEPT)
    return await _original_accept(self)
