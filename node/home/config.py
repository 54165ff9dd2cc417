"""The configuration: one table of definitions that holds types, bounds, defaults and reasons.

The structs below are that table. `render_config` writes config.toml from them, `load_config`
checks a file, the environment and flags against them, so defaults, comments and checks cannot
drift apart. Flags win over the environment (ECONODE_SECTION_KEY), which wins over the file.
"""

from typing import Annotated, Literal

import msgspec

from node.home.config_section import Credits as Credits
from node.home.config_section import Meta as Meta
from node.home.config_section import Section as Section
from node.home.config_section import StrategyName as StrategyName
from node.home.config_trade import TRADES_MAX as TRADES_MAX
from node.home.config_trade import Capability as Capability
from node.home.config_trade import LotPatterns as LotPatterns
from node.home.config_trade import Sell as Sell
from node.home.config_trade import Want as Want

CAPABILITIES_MAX = 64
ADDRESSES_MAX = 16
PEERS_MAX = 1_000
COMMITTEES_MAX = 16
WORKERS_MAX = 256
MEMORY_BYTES_MIN = 16 << 20
HOURS_MAX = 10 * 366 * 24

_MIB = 1 << 20
_COMMITTEE = r"^[a-z0-9]([a-z0-9_/-]*[a-z0-9])?\Z"

MultiaddrText = Annotated[
    str, Meta(pattern=r"^(/[^/\s]+)+$", max_length=256, description="a multiaddr: /ip4/…/tcp/…")
]
HostName = Annotated[
    str,
    Meta(
        pattern=r"^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?\Z", description="a host name in lower case"
    ),
]
PortNumber = Annotated[int, Meta(ge=0, le=65_535)]
NEW_HOME = {("ledger", "retention_hours"): 7 * 24, ("storage", "blob_retention_hours"): 30 * 24}
"""What a new config.toml says instead of the default: a home that exists goes on as it was."""


class Network(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Where this node listens and whom it dials."""

    listen: Annotated[
        tuple[MultiaddrText, ...],
        Meta(
            min_length=1,
            max_length=ADDRESSES_MAX,
            description="Addresses to listen on (multiaddr). The default is every interface at"
            " port 4710, so that peers on other machines reach this node; port 0 takes a free one.",
        ),
    ] = ("/ip4/0.0.0.0/tcp/4710",)
    announce: Annotated[
        tuple[MultiaddrText, ...],
        Meta(
            max_length=ADDRESSES_MAX,
            description="Addresses that others dial, shown by `econode id`. Empty: the listening"
            " addresses, with 0.0.0.0 replaced by this machine's own; set it if a router forwards"
            " a port to this node.",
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
            description="Tell neighbours where this node is, and find members there that have moved"
            " (multicast DNS). Only on networks with private addresses, such as 192.168.0.0/16: a"
            " server with a public address stays silent. Whoever is on such a network learns the"
            " name of yours.",
        ),
    ] = True


class RelaySection(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Connecting members that cannot dial each other, through this node."""

    enabled: Annotated[
        bool,
        Meta(
            description="Pass on what such members send each other, encrypted, so that they count"
            " in their committee as any other. Needs a node that others can dial."
        ),
    ] = True
    peers_max: Annotated[
        int,
        Meta(ge=1, le=256, description="Members that are reached through this node at a time."),
    ] = 32
    peer_circuits_max: Annotated[
        int,
        Meta(
            ge=1,
            le=48,
            description="Connections through this node that one of them has. Those of accounts that"
            " are no members end first.",
        ),
    ] = 16
    peer_bytes_per_s: Annotated[
        int,
        Meta(
            ge=_MIB, le=1 << 32, description="What is passed on from each peer; more has to wait."
        ),
    ] = 4 * _MIB
    circuit_hours: Annotated[
        int,
        Meta(ge=1, le=720, description="A connection ends after that time, and may be made again."),
    ] = 24


class ApiSection(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The local API that the commands use."""

    address: Annotated[
        str,
        Meta(
            max_length=45,
            description="The IP address that the API and the dashboard listen on. Whoever reaches"
            " them and has the token spends this node's credits, so that any but loopback needs"
            " `remote` as well; a tunnel to loopback is safer.",
        ),
    ] = "127.0.0.1"
    remote: Annotated[
        bool,
        Meta(
            description="Let `address` be reachable from other machines. Token and answers travel"
            " in the clear: only inside a container, or behind a proxy of yours with TLS.",
        ),
    ] = False
    hosts: Annotated[
        tuple[HostName, ...],
        Meta(
            max_length=ADDRESSES_MAX,
            description="Names in a browser's address bar that `remote` takes besides IP addresses"
            " and localhost, such as that of a proxy. Any other name is refused: a web page could"
            " have made it point here (DNS rebinding).",
        ),
    ] = ()
    port: Annotated[
        PortNumber,
        Meta(
            description="0 takes a free port, the last one if it can, and writes it to node.json,"
            " where the commands find it, so that many nodes fit on one machine."
        ),
    ] = 0
    watch_address: Annotated[
        str,
        Meta(
            max_length=45,
            description="The IP address that watch_port listens on; 0.0.0.0 for probes and"
            " Prometheus on other machines.",
        ),
    ] = "127.0.0.1"
    watch_port: Annotated[
        PortNumber,
        Meta(
            description="A port of its own for GET /health, /ready and /metrics, which needs no"
            " token: whoever reaches it sees balances and peers, and can change nothing. 0: none."
        ),
    ] = 0
    requests_per_s: Annotated[
        int,
        Meta(
            ge=1,
            le=100_000,
            description="More requests a second are refused with 429, after a burst of twice as"
            " many: a program gone wild must not starve the committee's work in the same process.",
        ),
    ] = 1_000
    requests_under_way_max: Annotated[
        int,
        Meta(
            ge=1,
            le=10_000,
            description="Requests at once, event streams among them; more are refused with 429.",
        ),
    ] = 256


class Agent(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Whether and how this node bids for work."""

    enabled: Annotated[
        bool,
        Meta(description="Bid for tasks that the [[capability]] entries below can do."),
    ] = True
    strategy: Annotated[
        StrategyName,
        Meta(
            description="How to bid where no entry below says otherwise. cost_plus asks for the"
            " cost and the margin. truthful asks for the cost where the payment rule rewards no"
            " lie, and shades where the winner is paid what it said. underbid asks for 1 credit,"
            " whatever it costs, and buys nothing."
        ),
    ] = "cost_plus"
    price_base: Annotated[
        Credits, Meta(description="What one task costs this node, whatever its size, in credits.")
    ] = 10
    price_per_kib: Annotated[
        Credits, Meta(description="What each further KiB of input costs, in credits.")
    ] = 0
    price_per_mib: Annotated[
        Credits, Meta(description="What each whole MiB of input costs, in credits.")
    ] = 1
    margin_ppm: Annotated[
        int,
        Meta(
            ge=0,
            le=10_000_000,
            description="Millionths of the cost that cost_plus adds to it, or keeps of a value. A"
            " margin loses tasks whose price would have paid for the work.",
        ),
    ] = 0
    passes: Annotated[
        bool,
        Meta(
            description="Pass at once in auctions that name this node as a bidder and that no"
            " [[want]] or [[sell]] is about, so that nobody waits for it. You cannot bid there by"
            " hand then."
        ),
    ] = False
    workers: Annotated[
        int,
        Meta(
            ge=0,
            le=WORKERS_MAX,
            description="Runs at once of the [[capability]] entries below, each in a process of its"
            " own that starts when it is needed. 0: one for each core.",
        ),
    ] = 0


class Limits(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What one run of a capability may use. A run that needs more fails; this node stays up."""

    wall_s: Annotated[
        float,
        Meta(
            ge=0,
            le=30 * 86_400,
            description="Seconds by the clock; a task's deadline or lease may end a run sooner. 0:"
            " a day for a task, and 15 s for a method of an actor.",
        ),
    ] = 0.0
    cpu_s: Annotated[
        int,
        Meta(
            ge=0,
            le=1 << 30,
            description="CPU seconds of each process, over all its threads. 0: only wall_s bounds"
            " them.",
        ),
    ] = 0
    memory_bytes: Annotated[
        int,
        Meta(
            ge=0,
            le=1 << 46,
            description="Memory of each process of a run, at least 16 MiB. Address space that is"
            " only reserved does not count. 0: half of the machine's memory, at least 512 MiB.",
        ),
    ] = 0
    input_bytes_max: Annotated[
        int, Meta(ge=1, le=64 * _MIB, description="Larger inputs are refused. 64 MiB is a blob.")
    ] = 64 * _MIB
    output_bytes_max: Annotated[
        int, Meta(ge=1, le=64 * _MIB, description="Bytes of a result. 64 MiB is a blob.")
    ] = 64 * _MIB
    processes_max: Annotated[
        int,
        Meta(
            ge=1,
            le=65_536,
            description="Processes and threads of a run, above those that the user has already.",
        ),
    ] = 2_048
    files_max: Annotated[
        int, Meta(ge=8, le=65_536, description="Files and sockets that a process has open.")
    ] = 4_096
    file_bytes_max: Annotated[
        int, Meta(ge=1, le=1 << 40, description="Bytes of each file that a run writes.")
    ] = 64 * 1024 * _MIB


class Storage(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How much this node keeps."""

    blob_store_bytes_max: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 50,
            description="Bytes of all inputs and results in blobs/. When full, those that were not "
            "used for longest are deleted. What tasks under way need is never deleted; "
            "when that fills it, more is refused.",
        ),
    ] = 4 * 1024 * _MIB
    blob_retention_hours: Annotated[
        int,
        Meta(
            ge=0,
            le=HOURS_MAX,
            description="Inputs and results that were not used for this long are deleted, except "
            "those of tasks under way. 0 keeps them until the store is full: whoever "
            "asked for a result may fetch it late. New homes begin with 30 days.",
        ),
    ] = 0


class LedgerSection(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How long this node can prove what happened."""

    retention_hours: Annotated[
        int,
        Meta(
            ge=0,
            le=HOURS_MAX,
            description="Committees' batches and facts older than this are deleted, up to a "
            "certified state; at most a quarter more is kept. 0, or no such line, keeps "
            "all: only nodes that hold the log since the genesis can show old tasks and "
            "prove their results. New homes begin with a week.",
        ),
    ] = 0


class Consensus(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The committee."""

    allow_single: Annotated[
        bool,
        Meta(
            description="Run a committee of one member. It survives no fault (f = 0) and nobody"
            " checks it, so it has to be asked for."
        ),
    ] = False


class Log(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What this node writes down: on standard error, and the newest lines in node.log."""

    level: Annotated[
        Literal["debug", "info", "warning", "error"],
        Meta(
            description="The least level that is written. info follows each task and auction, one"
            " line a step; warning keeps what its owner should look at."
        ),
    ] = "info"
    format: Annotated[
        Literal["text", "json"],
        Meta(
            description="text is for people. json is one object a line for programs, with the same"
            " names."
        ),
    ] = "text"
    lines_per_minute_max: Annotated[
        int,
        Meta(
            ge=0,
            le=1_000_000,
            description="The most lines for each event. Further ones are only counted, and the next"
            " line tells how many, so that work in bulk does not push everything else out of"
            " node.log. 0: no bound.",
        ),
    ] = 600


class Committees(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Further committees of the network."""

    follow: Annotated[
        tuple[Annotated[str, Meta(pattern=_COMMITTEE, max_length=256)], ...],
        Meta(
            max_length=COMMITTEES_MAX,
            description="Names of committees to follow without being a member (`econode committee"
            " list`): their log is kept here. A node takes part in those it is a member of anyway.",
        ),
    ] = ()
    home: Annotated[
        str,
        Meta(
            pattern=rf"^\Z|{_COMMITTEE}",
            max_length=256,
            description="The committee that this node's free credits in neighbouring ones are sent"
            " to, beyond keep_free: what its agent earns elsewhere comes home. Empty: they stay.",
        ),
    ] = ""
    keep_free: Annotated[
        Credits,
        Meta(description="Credits that stay free in each other committee, for fees and deposits."),
    ] = 10_000


class Config(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """All of config.toml."""

    network: Network = msgspec.field(default_factory=Network)
    relay: RelaySection = msgspec.field(default_factory=RelaySection)
    api: ApiSection = msgspec.field(default_factory=ApiSection)
    agent: Agent = msgspec.field(default_factory=Agent)
    limits: Limits = msgspec.field(default_factory=Limits)
    storage: Storage = msgspec.field(default_factory=Storage)
    ledger: LedgerSection = msgspec.field(default_factory=LedgerSection)
    consensus: Consensus = msgspec.field(default_factory=Consensus)
    committees: Committees = msgspec.field(default_factory=Committees)
    log: Log = msgspec.field(default_factory=Log)
    capability: Annotated[tuple[Capability, ...], Meta(max_length=CAPABILITIES_MAX)] = ()
    want: Annotated[tuple[Want, ...], Meta(max_length=TRADES_MAX)] = ()
    sell: Annotated[tuple[Sell, ...], Meta(max_length=TRADES_MAX)] = ()
