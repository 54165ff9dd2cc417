"""Router: has a home router forward a port to this node by UPnP, if the owner has agreed.

`way` finds the router in the routing table, and `upnp` talks to it. `mapping` chooses and renews
the forwarded port, and `keeper` runs that in the background and announces the address. `outside`
follows the address of a router that forwards nothing, with the help of peers or of `stun`.
"""

WAYS_OUT = (
    "join both machines by a VPN, such as Tailscale or WireGuard; or run `econode relay` on a small"
    " server, which prints a command for the inviter"
)
"""The remedy where two machines cannot connect by themselves."""

ASKED_FILE = "router.asked"
"""A file that exists in the node's data directory once the owner has chosen, so that the question
is not asked again."""
