"""The sections [network] and [relay] of config.toml."""

from typing import Annotated

import msgspec

from node.home.config_section import Meta, Section

ADDRESSES_MAX = 16
PEERS_MAX = 1_000
_MIB = 1 << 20

MultiaddrText = Annotated[
    str, Meta(pattern=r"^(/[^/\s]+)+$", max_length=256, description="a multiaddr: /ip4/…/tcp/…")
]


class NetworkConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Listening addresses and peer addresses."""

    listen: Annotated[
        tuple[MultiaddrText, ...],
        Meta(
            min_length=1,
            max_length=ADDRESSES_MAX,
            description="Addresses to listen on (multiaddr). The default is every interface at"
            " port 4710, so that peers on other machines reach this node; port 0 takes a free one."
            " With /ws at its end, an address accepts WebSocket connections.",
        ),
    ] = ("/ip4/0.0.0.0/tcp/4710",)
    ipv6: Annotated[
        bool,
        Meta(
            description="If `listen` has 0.0.0.0 and no IPv6 address, also listen on all IPv6"
            " addresses, at the same port.",
        ),
    ] = True
    announce: Annotated[
        tuple[MultiaddrText, ...],
        Meta(
            max_length=ADDRESSES_MAX,
            description="Addresses at which peers reach this node, shown by `econode id`. Empty:"
            " the listening addresses, with 0.0.0.0 replaced by this machine's addresses. Set it"
            " if a router forwards a port to this node, or a proxy its WebSocket connections."
            " Beside a public IPv4 address or a name, peers also learn this node's LAN address.",
        ),
    ] = ()
    open_port: Annotated[
        bool,
        Meta(
            description="Have the router forward a TCP port to this node while it runs (UPnP), and"
            " announce that address, too. `econode up --open-port` sets it. No router is contacted"
            " without it, or if `announce` names an address.",
        ),
    ] = False
    port_lease_s: Annotated[
        int,
        Meta(
            ge=6,
            le=86_400,
            description="How long the router keeps that port open after the node was killed. A"
            " running node renews it after a third of this time, and at least once a minute.",
        ),
    ] = 1_200
    stun: Annotated[
        bool,
        Meta(
            description="Ask `stun_servers` for the router's outside address while no peer tells"
            " it, so that two homes connect without an open port. `--stun` of `econode up` and"
            " `econode join` sets it. No server is contacted without it.",
        ),
    ] = False
    stun_servers: Annotated[
        tuple[Annotated[str, Meta(max_length=256)], ...],
        Meta(
            min_length=1,
            max_length=4,
            description="STUN servers, as HOST:PORT (UDP). The next is asked if one is slow to"
            " answer. They see your outside address, and nothing of the network.",
        ),
    ] = ("stun.cloudflare.com:3478", "stun.nextcloud.com:443")
    relays: Annotated[
        tuple[Annotated[str, Meta(max_length=240)], ...],
        Meta(
            max_length=2,
            description="Standalone relays through which this node is reached, as PEERID@ADDRESS:"
            " see `econode relay`. Empty: those that members use. `econode up --relay` sets it.",
        ),
    ] = ()
    peers: Annotated[
        dict[str, MultiaddrText],
        Meta(
            max_length=PEERS_MAX,
            description="Addresses of peers beyond those in genesis.json, or instead of them when"
            ' a member has moved: "PEERID" = "MULTIADDR".',
        ),
    ] = msgspec.field(default_factory=dict)
    multicast: Annotated[
        bool,
        Meta(
            description="Announce this node on the local network, and find members there whose"
            " address has changed (multicast DNS). Works only on private addresses, such as"
            " 192.168.0.0/16: a server with a public address stays silent. Anyone on the local"
            " network can see your network's name.",
        ),
    ] = True
    light: Annotated[
        bool,
        Meta(
            description="Hold no log: the members tell this node what concerns its account. It"
            " buys and sells tasks, and does nothing else. `econode join --light` sets it.",
        ),
    ] = False
    compress: Annotated[
        bool,
        Meta(
            description="Compress files, and the inputs and results of calls, on connections where"
            " that is faster. Both ends must allow it.",
        ),
    ] = True
    swap_chunks: Annotated[
        bool,
        Meta(
            description="Let sellers that get the same file with direct calls fetch its parts from"
            " each other. That spares the buyer's uplink, and uses the sellers'. Applies to this"
            " node in both roles.",
        ),
    ] = True


class RelaySection(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Relaying between nodes that cannot connect to each other directly."""

    enabled: Annotated[
        bool,
        Meta(
            description="Forward encrypted traffic between such nodes, so that they can take"
            " full part in the network. This node must be reachable by the others."
        ),
    ] = True
    peers_max: Annotated[
        int,
        Meta(
            ge=1,
            le=256,
            description="Maximum number of accounts reachable through this node at once. Members"
            " come first.",
        ),
    ] = 32
    peer_circuits_max: Annotated[
        int,
        Meta(
            ge=1,
            le=48,
            description="Maximum number of relayed connections per peer. Connections of"
            " non-members are closed first.",
        ),
    ] = 16
    peer_bytes_per_s: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 32,
            description="Bytes per second forwarded from each member, and from all other accounts"
            " together; excess traffic is delayed.",
        ),
    ] = 4 * _MIB
    circuit_hours: Annotated[
        int,
        Meta(
            ge=1,
            le=720,
            description="A relayed connection is closed after this time, and may be reopened.",
        ),
    ] = 24
