"""Defines every setting of config.toml, with its type, bounds, default and description.

`render_config` (in `config_file.py`) writes config.toml from these structs, and `load_config`
checks the file, the environment and flags against them, so defaults, comments and checks cannot
drift apart. Flags override the environment (ECONODE_SECTION_KEY), which overrides the file.
"""

from typing import Annotated, Literal

import msgspec

from node.home.config_calls import (
    SERVERS_MAX,
    AliasName,
    AliasTarget,
    CallsConfig,
    ModelServer,
    Panel,
)
from node.home.config_network import ADDRESSES_MAX, PEERS_MAX
from node.home.config_network import NetworkConfig as NetworkConfig
from node.home.config_network import RelaySection as RelaySection
from node.home.config_section import AnyStrategyName, Credits, Meta
from node.home.config_section import Section as Section
from node.home.config_sharing import SharingConfig
from node.home.config_trade import TRADES_MAX
from node.home.config_trade import CapabilityConfig as CapabilityConfig
from node.home.config_trade import Sell as Sell
from node.home.config_trade import WantConfig as WantConfig

CAPABILITIES_MAX = 64
COMMITTEES_MAX = 16
WORKERS_MAX = 256
MEMORY_BYTES_MIN = 16 << 20
HOURS_MAX = 10 * 366 * 24

_MIB = 1 << 20
_COMMITTEE = r"^[a-z0-9]([a-z0-9_/-]*[a-z0-9])?\Z"

HostName = Annotated[
    str,
    Meta(
        pattern=r"^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?\Z", description="a host name in lower case"
    ),
]
PortNumber = Annotated[int, Meta(ge=0, le=65_535)]
NEW_HOME = {
    ("agent", "price_per_run_second"): 0.1,
    ("limits", "command_wall_s"): 0,
    ("ledger", "retention_hours"): 7 * 24,
    ("storage", "blob_retention_hours"): 30 * 24,
    ("storage", "file_retention_hours"): 3 * 24,
}
"""Values that a new config.toml gets instead of the defaults. Existing nodes keep the defaults."""


class ApiSection(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The local API that the commands use."""

    address: Annotated[
        str,
        Meta(
            max_length=45,
            description="The IP address that the API and the dashboard listen on. Anyone who can"
            " reach it and has the token can spend this node's credits, so a non-loopback address"
            " also needs `remote`. A tunnel to loopback is safer.",
        ),
    ] = "127.0.0.1"
    remote: Annotated[
        bool,
        Meta(
            description="Allow `address` to be reachable from other machines. The token and"
            " responses are not encrypted: use this only inside a container or behind your own TLS"
            " proxy.",
        ),
    ] = False
    hosts: Annotated[
        tuple[HostName, ...],
        Meta(
            max_length=ADDRESSES_MAX,
            description="Host names that the API accepts with `remote`, besides IP addresses and"
            " localhost, such as a proxy's name. Other names are refused, to prevent DNS"
            " rebinding.",
        ),
    ] = ()
    port: Annotated[
        PortNumber,
        Meta(
            description="The API's port. 0 picks a free port, preferring the last one used, and"
            " records it in node.json for the commands, so that many nodes fit on one machine."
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
            description="A separate port for GET /health, /ready and /metrics, which needs no"
            " token: anyone who can reach it sees balances and peers, but can change nothing. 0"
            " disables it."
        ),
    ] = 0
    models_address: Annotated[
        str,
        Meta(
            max_length=45,
            description="The IP address that models_port listens on. 0.0.0.0 is every IPv4 address"
            " of this machine, also a public one.",
        ),
    ] = "0.0.0.0"
    models_port: Annotated[
        PortNumber,
        Meta(
            description="A separate port that serves only models, for containers and the LAN. It"
            " needs a token from `econode token new`, and is not encrypted. 0 disables it."
        ),
    ] = 0
    model_aliases: Annotated[
        dict[AliasName, AliasTarget | Panel],
        Meta(
            max_length=64,
            description='Other names for models, such as "claude-*" = "qwen3:8b". A * stands for'
            " any text. An exact name wins, and then the longest pattern. A table in place of the"
            " model is a panel, with `models`, and optionally `way`, `judge` and `known_answers`.",
        ),
    ] = msgspec.field(default_factory=dict)
    requests_per_s: Annotated[
        int,
        Meta(
            ge=1,
            le=100_000,
            description="Rate limit in requests per second, with bursts of twice as many; excess"
            " requests get 429. It keeps a runaway client from starving consensus, which runs in"
            " the same process.",
        ),
    ] = 1_000
    requests_under_way_max: Annotated[
        int,
        Meta(
            ge=1,
            le=10_000,
            description="Maximum number of concurrent requests, including event streams; excess"
            " requests get 429.",
        ),
    ] = 256


class AgentConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Whether and how this node bids for work."""

    enabled: Annotated[
        bool,
        Meta(description="Bid for tasks that the [[capability]] entries below can do."),
    ] = True
    strategy: Annotated[
        AnyStrategyName,
        Meta(
            description="The default bidding strategy. cost_plus bids the cost plus the margin."
            " truthful bids the cost in auctions where that is optimal, and shades its bid in"
            " pay-as-bid auctions. underbid always bids 1 credit, and buys nothing."
            " MODULE:NAME is your own strategy for capabilities, beside config.toml or installed."
        ),
    ] = "cost_plus"
    price_base: Annotated[
        Credits, Meta(description="The cost of a task that is not priced by time, in credits.")
    ] = 10
    price_per_run_second: Annotated[
        float,
        Meta(
            ge=0,
            le=1_000_000,
            description="Credits for a second of one worker. It takes the place of price_base in"
            " tasks that state their run time, from version 6 of the rules on. 0: flat prices.",
        ),
    ] = 0.0
    claim_at_once: Annotated[
        bool,
        Meta(
            description="Collect the pay for commands and direct calls within a second, once"
            " it is worth 2 operations' fees. Each claim costs one fee, so this can take half of"
            " the pay. Otherwise it is collected once it is worth 100 fees."
        ),
    ] = False
    price_per_kib: Annotated[
        Credits, Meta(description="Cost of each additional KiB of input, in credits.")
    ] = 0
    price_per_mib: Annotated[
        Credits, Meta(description="Cost of each whole MiB of input, in credits.")
    ] = 1
    margin_ppm: Annotated[
        int,
        Meta(
            ge=0,
            le=10_000_000,
            description="The margin of cost_plus, in millionths: added to the cost when selling,"
            " subtracted from the value when buying. A margin loses some tasks whose price would"
            " have covered the cost.",
        ),
    ] = 0
    passes: Annotated[
        bool,
        Meta(
            description="Decline at once in auctions that list this node as a bidder and match no"
            " [[want]] or [[sell]], so that nobody waits for it. You then cannot bid in them"
            " manually."
        ),
    ] = False
    workers: Annotated[
        int,
        Meta(
            ge=0,
            le=WORKERS_MAX,
            description="Number of concurrent runs of the [[capability]] entries, each in its own"
            " process, started on demand. 0: one per core.",
        ),
    ] = 0
    memory_bytes: Annotated[
        int,
        Meta(
            ge=0,
            le=1 << 46,
            description="Memory that runs may take together; one of them gets at most memory_bytes"
            " of [limits]. Beyond it, tasks with needs wait, and the newest run is handed back. 0:"
            " the machine's or container's memory, or half of it at idle priority.",
        ),
    ] = 0
    cores: Annotated[
        int,
        Meta(
            ge=0,
            le=65_536,
            description="Cores that tasks with needs may take together. 0: all that the node may"
            " use.",
        ),
    ] = 0
    gpus: Annotated[
        int,
        Meta(
            ge=-1,
            le=1_024,
            description="GPUs that tasks with needs may take together. -1: the NVIDIA devices that"
            " the node may use.",
        ),
    ] = -1
    labels: Annotated[
        tuple[Annotated[str, Meta(pattern=r"^[a-z0-9][a-z0-9._-]{0,31}$")], ...],
        Meta(
            max_length=16,
            description='Words that tasks may ask for, such as "eu": 1 to 32 of a-z 0-9 . _ -'
            " each. They are public, and nobody checks them.",
        ),
    ] = ()


class LimitsConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Resource limits for one run of a capability. A run that exceeds them fails, not the node."""

    wall_s: Annotated[
        float,
        Meta(
            ge=0,
            le=30 * 86_400,
            description="Wall-clock seconds; a task's deadline or lease may end a run sooner. 0: a"
            " day for a task, 15 s for an actor's method, and command_wall_s for a command.",
        ),
    ] = 0.0
    command_wall_s: Annotated[
        int,
        Meta(
            ge=0,
            le=365 * 86_400,
            description="The run time after which a guest's command gets TERM. It is killed a"
            " minute later. 0: no limit.",
        ),
    ] = 86_400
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
            " only reserved does not count. 0: memory_bytes of [agent], or else half of the"
            " machine's memory and at least 512 MiB.",
        ),
    ] = 0
    input_bytes_max: Annotated[
        int,
        Meta(
            ge=1, le=64 * _MIB, description="Maximum size of an input. No blob can exceed 64 MiB."
        ),
    ] = 64 * _MIB
    output_bytes_max: Annotated[
        int,
        Meta(
            ge=1, le=64 * _MIB, description="Maximum size of a result. No blob can exceed 64 MiB."
        ),
    ] = 64 * _MIB
    processes_max: Annotated[
        int,
        Meta(
            ge=1,
            le=65_536,
            description="Maximum number of processes and threads of a run, in addition to those"
            " that the user already has.",
        ),
    ] = 2_048
    files_max: Annotated[
        int,
        Meta(ge=8, le=65_536, description="Maximum number of open files and sockets per process."),
    ] = 4_096
    file_bytes_max: Annotated[
        int, Meta(ge=1, le=1 << 40, description="Maximum size of each file that a run writes.")
    ] = 64 * 1024 * _MIB


class Storage(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Storage limits for task inputs and results."""

    blob_store_bytes_max: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 50,
            description="Maximum total size of the inputs and results in blobs/. When the store is"
            " full, the least recently used are deleted. Blobs of running tasks are never deleted;"
            " if they fill the store, new blobs are refused.",
        ),
    ] = 4 * 1024 * _MIB
    environment_bytes_max: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 50,
            description="Maximum total size of the packages that the capability native installs"
            " for buyers. The least recently used environments are deleted first.",
        ),
    ] = 20 * 1024 * _MIB
    file_store_bytes_max: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 50,
            description="Maximum total size of the files that tasks name, in files/; less if the"
            " disk would fill. The least recently used are deleted, never those of open tasks.",
        ),
    ] = 64 * 1024 * _MIB
    command_bytes_max: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 50,
            description="Maximum total size of the folders, results and logs of buyers' commands;"
            " less if the disk would fill. One buyer may use half.",
        ),
    ] = 256 * 1024 * _MIB
    file_retention_hours: Annotated[
        int,
        Meta(
            ge=0,
            le=HOURS_MAX,
            description="Files that no task, peer or client has used for this long are deleted. 0"
            " keeps them until the store is full. New homes start with 3 days.",
        ),
    ] = 0
    memory_bytes_max: Annotated[
        int,
        Meta(
            ge=_MIB,
            le=1 << 50,
            description="Maximum size of the notes and documents in memory.sqlite3, with their"
            " index. When it is full, the node neither writes nor fetches notes.",
        ),
    ] = 2 * 1024 * _MIB
    blob_retention_hours: Annotated[
        int,
        Meta(
            ge=0,
            le=HOURS_MAX,
            description="Inputs and results unused for this long are deleted, except those of"
            " running tasks. 0 keeps them until the store is full, so that requesters can fetch"
            " results late. New homes start with 30 days.",
        ),
    ] = 0


class LedgerSection(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How long the ledger keeps history."""

    retention_hours: Annotated[
        int,
        Meta(
            ge=0,
            le=HOURS_MAX,
            description="Committees' batches and facts older than this are deleted, up to a"
            " certified state; up to a quarter more may be kept. 0, or omitting the key, keeps"
            " everything: only nodes with the log since the genesis can show old tasks and prove"
            " their results. New homes start with a week.",
        ),
    ] = 0


class Consensus(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Consensus settings."""

    allow_single: Annotated[
        bool,
        Meta(
            description="Allow this node to be its network's only founder. A committee of one"
            " tolerates no fault (f = 0) and nobody checks it. `econode up` sets this."
        ),
    ] = False


class LogConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Logging, to standard error and (the latest lines) to node.log."""

    level: Annotated[
        Literal["debug", "info", "warning", "error"],
        Meta(
            description="The lowest level to log. info logs one line for each step of a task or"
            " auction; warning logs only events that need attention."
        ),
    ] = "info"
    format: Annotated[
        Literal["text", "json"],
        Meta(
            description="text for people, or json for programs: one object per line, with the same"
            " field names."
        ),
    ] = "text"
    lines_per_minute_max: Annotated[
        int,
        Meta(
            ge=0,
            le=1_000_000,
            description="Maximum lines per minute for each event. Further lines are only counted,"
            " and the next line reports the count, so that bulk work does not push everything else"
            " out of node.log. 0: no limit.",
        ),
    ] = 600


class CommitteesConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Participation in the network's other committees."""

    follow: Annotated[
        tuple[Annotated[str, Meta(pattern=_COMMITTEE, max_length=256)], ...],
        Meta(
            max_length=COMMITTEES_MAX,
            description="Names of committees to follow as an observer (`econode committee list`);"
            " this node keeps a copy of their logs. It always takes part in committees of which it"
            " is a member.",
        ),
    ] = ()
    home: Annotated[
        str,
        Meta(
            pattern=rf"^\Z|{_COMMITTEE}",
            max_length=256,
            description="The committee that collects this node's earnings: free credits above"
            " keep_free in neighbouring committees are sent to it. Empty: credits stay where they"
            " are.",
        ),
    ] = ""
    keep_free: Annotated[
        Credits,
        Meta(description="Credits that stay free in each other committee, for fees and deposits."),
    ] = 10_000


class RulesConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A member's standing consent to changes of the rules and of the seats."""

    consent: Annotated[
        dict[str, Annotated[tuple[int, ...], Meta(min_length=2, max_length=2)]],
        Meta(
            description="For a parameter, the least and the highest value to which this member"
            " consents by itself, such as operation_fee = [1, 5]."
        ),
    ] = msgspec.field(default_factory=dict)
    allowances_a_day_max: Annotated[
        int,
        Meta(
            ge=0,
            description="It consents to allowances of the treasury while they add up to at"
            " most so many credits a day; 0 for none.",
        ),
    ] = 0
    fill_seats: Annotated[
        bool,
        Meta(
            description="Where seats need consent, this member admits an applicant that another"
            " member backs once it has been connected for a day, and votes to replace a member"
            " that has been silent for three days if a candidate is ready.",
        ),
    ] = True


class GrowthConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Consent in advance to further committees, which form when tasks wait."""

    peers: Annotated[
        tuple[Annotated[str, Meta(max_length=64)], ...],
        Meta(
            max_length=PEERS_MAX,
            description="PeerIds of the nodes that you trust to form further committees. This node"
            " serves, works and buys only in committees that they founded.",
        ),
    ] = ()
    serve: Annotated[
        bool,
        Meta(description="Propose one further committee with those peers, or consent to one."),
    ] = False
    work: Annotated[
        bool,
        Meta(description="Post a bond in such committees where they have room, and work there."),
    ] = False
    buy: Annotated[
        bool,
        Meta(
            description="Follow such committees, and send batches that name no committee to the"
            " one with the shortest queue. Free credits there return to main when no task needs"
            " them."
        ),
    ] = False
    credits_max: Annotated[
        Credits,
        Meta(
            description="The node moves credits to such committees only while it has fewer than"
            " this in all of them together, bonds included."
        ),
    ] = 0
    bond: Annotated[
        Credits,
        Meta(
            description="The bond of a member or a worker in each such committee. [committees]"
            " keep_free credits go with it."
        ),
    ] = 10_000
    queue_tasks: Annotated[
        int,
        Meta(
            ge=1,
            le=100_000,
            description="A committee's queue is long if so many tasks wait for an executor or for"
            " their checks.",
        ),
    ] = 32
    queue_s: Annotated[
        int,
        Meta(
            ge=1,
            le=86_400,
            description="A further committee is proposed when all queues have been long for so"
            " many seconds.",
        ),
    ] = 60


class Config(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """All of config.toml."""

    network: NetworkConfig = msgspec.field(default_factory=NetworkConfig)
    relay: RelaySection = msgspec.field(default_factory=RelaySection)
    api: ApiSection = msgspec.field(default_factory=ApiSection)
    agent: AgentConfig = msgspec.field(default_factory=AgentConfig)
    sharing: SharingConfig = msgspec.field(default_factory=SharingConfig)
    limits: LimitsConfig = msgspec.field(default_factory=LimitsConfig)
    storage: Storage = msgspec.field(default_factory=Storage)
    ledger: LedgerSection = msgspec.field(default_factory=LedgerSection)
    consensus: Consensus = msgspec.field(default_factory=Consensus)
    committees: CommitteesConfig = msgspec.field(default_factory=CommitteesConfig)
    growth: GrowthConfig = msgspec.field(default_factory=GrowthConfig)
    rules: RulesConfig = msgspec.field(default_factory=RulesConfig)
    calls: CallsConfig = msgspec.field(default_factory=CallsConfig)
    log: LogConfig = msgspec.field(default_factory=LogConfig)
    capability: Annotated[tuple[CapabilityConfig, ...], Meta(max_length=CAPABILITIES_MAX)] = ()
    want: Annotated[tuple[WantConfig, ...], Meta(max_length=TRADES_MAX)] = ()
    sell: Annotated[tuple[Sell, ...], Meta(max_length=TRADES_MAX)] = ()
    model_server: Annotated[tuple[ModelServer, ...], Meta(max_length=SERVERS_MAX)] = ()
