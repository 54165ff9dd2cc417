"""API schemas for a node's status, health and readiness."""

from typing import Literal

from econode.schemas.sharing import SharingState
from node.schemas.answer import Answer


class HaltedMarket(Answer, frozen=True):
    """A kind of task whose auctions are suspended; tasks of that kind wait until `until_ms`.

    `until_ms` is agreed time. The capability is given by name if known, otherwise by id.
    """

    capability: str
    until_ms: int


class Holding(Answer, frozen=True):
    """Credits of this node that are not free: `where` they are, and when they return.

    `where` continues the amount, as in "prepaid at PEERID". If `returns_ms` is set, that time ends
    the clause `returns`. `peer_id` is a tab's seller, or an invitation's own account.
    """

    kind: Literal["bond", "prepaid", "unclaimed", "tasks", "escrow", "deposits", "invitation"]
    credits: int
    where: str
    returns: str
    returns_ms: int | None = None
    peer_id: str | None = None


class StatusConcern(Answer, frozen=True):
    """One thing that the owner should know now. `remedy` may be empty."""

    kind: Literal["stopped", "alarm", "warning", "no-partner", "address", "partners-offline"]
    text: str
    remedy: str = ""


class OwnTrade(Answer, frozen=True):
    """The node's own credits, offers and unfinished tasks in one committee."""

    free: int
    bonded: int
    held: int
    """Credits in deposits and in escrow."""
    offers: tuple[str, ...]
    """The names of the capabilities for which the committee gives it tasks."""
    selling: int
    checking: int
    buying: int
    holdings: tuple[Holding, ...] = ()
    """The parts of `bonded` and `held`, and the gifts of open invitations."""
    awaiting: int = 0
    """The results that wait for the owner to pay or reject them."""


class Trading(Answer, frozen=True):
    """Whether this node's payments and tasks are ordered now."""

    works: bool
    code: str = ""
    """If not, the cause for programs: `members-away`, `members-paused`, `committee-stalled`,
    `catching-up` or `awaits-partners`, which pass without this node's owner; or `no-credits`,
    `ledger-split`, `committee-halted`, `program-too-old` or `account-closed`."""
    reason: str = ""
    remedy: str = ""


class SellerOutlook(Answer, frozen=True):
    """One seller's availability to this node while the committee is unreachable.

    It works for `prepaid` credits and `on_account` more, which keep all its `slots` busy for
    `seconds` if it sells run time. If it does nothing now, `obstacle` says why. It is `free` if it
    charges this node nothing.
    """

    peer: str
    prepaid: int
    on_account: int
    slots: int
    seconds: int | None
    obstacle: str
    free: bool = False


class RunsAt(Answer, frozen=True):
    """This node's runs at one seller: those under way, how many of them are `frozen`, and
    the `finished` ones whose results wait there."""

    peer: str
    runs: int
    frozen: int
    finished: int
    connected: bool


class Prepaid(Answer, frozen=True):
    """The unspent `credits` in this node's tabs at so many `sellers`. Direct calls to those sellers
    are paid from them, and need no committee."""

    credits: int
    sellers: int
    until_ms: int | None
    """When the first of these tabs stops working if the committee is unreachable from now on; None
    if none has an end."""
    committee_unreachable: bool
    """Whether the committee orders nothing now, so that no credits can be added."""
    outlook: tuple[SellerOutlook, ...] | None = None
    """The sellers, while the committee is unreachable."""
    runs: tuple[RunsAt, ...] = ()
    selling: int = 0
    """The direct calls that run or are frozen here, and that a stop would end."""
    owes: int = 0
    """The credits that this node has yet to pay for work on account."""
    is_owed: int = 0


class Reliance(Answer, frozen=True):
    """The nodes on which the network depends now: it would stop without any one of these
    `peers`."""

    peers: tuple[str, ...] = ()
    reason: str = ""
    remedy: str = ""


class RouterPort(Answer, frozen=True):
    """The state of the port that the node has its router forward to it."""

    state: Literal["asking", "open", "failed", "unused"]
    """`unused`: the node announces another address, or is not behind a router."""
    detail: str
    remedy: str = ""
    address: str | None = None
    """The outside multiaddr, while the node announces it."""


class OutsideAddress(Answer, frozen=True):
    """This machine's IPv4 address on the internet, as last seen by peers or by a STUN server."""

    host: str
    nat: Literal["none", "keeps-ports", "changes-ports"]
    """What the routers on the way do with the port of an outgoing connection."""


class ModelNames(Answer, frozen=True):
    """The language models that this node sells now, and all that it can use."""

    sold: tuple[str, ...]
    usable: tuple[str, ...]


class Partner(Answer, frozen=True):
    """Another node. `online`: it is connected to this one or to its peers. `offers` are in words.
    `name` is the owner's name for it, or `~` and what it calls itself, which proves nothing."""

    peer_id: str
    name: str | None
    online: bool
    offers: tuple[str, ...]
    blocked: bool
    link: Literal["direct", "relayed"] | None = None
    """None if this node has no connection to it."""


class PartnerList(Answer, frozen=True):
    """The first of `count` other nodes, and this node's own offers in the same words."""

    partners: tuple[Partner, ...]
    count: int
    own_offers: tuple[str, ...]


class Status(Answer, frozen=True):
    """The current status of the node and its committee."""

    peer_id: str
    network: str
    network_id: str
    committee: str
    """The committee's id; its name is `committee_name`."""
    committee_name: str
    epoch: int
    """Counts the changes of the committee's members."""
    version: str
    n: int
    f: int
    q: int
    view: int
    primary: str
    position: int
    """Position of the last executed entry of the committee's log, -1 before the first."""
    head: str
    state_root: str
    logs_root: str
    """A digest of the peers' logs on this node; equal on nodes that have the same entries."""
    stable_checkpoint: int
    certified_position: int
    """The highest position with a quorum certificate, -1 before the first."""
    connected_peers: int
    agreed_time_ms: int
    pending_operations: int
    faults: int
    """The number of messages refused as protocol violations since the start."""
    rss_bytes: int
    uptime_s: float
    roles: tuple[str, ...]
    """Any of member, applicant, candidate, agent, observer and observing. An observing member has
    lost the record of some of its votes, and signs nothing until a quorum has passed them."""
    frozen_borders: tuple[str, ...] = ()
    """Neighbouring committees that were proven to have signed conflicting logs."""
    alarms: tuple[str, ...] = ()
    """Messages that need the owner's immediate attention."""
    semantics: int = 1
    """The version of the rules that applies after `position`."""
    halts: tuple[HaltedMarket, ...] = ()
    dialable: bool | None = None
    """Whether most of the peers asked could connect to this node; None until one has reported."""
    relays: tuple[str, ...] = ()
    """Peers through which others reach this node if it cannot be dialled."""
    warnings: tuple[str, ...] = ()
    """Less urgent messages for the owner, such as the fines of the last day."""
    own: OwnTrade | None = None
    trading: Trading | None = None
    depends_on: Reliance | None = None
    router: RouterPort | None = None
    """The port on the router; None unless `[network] open_port` is set."""
    prepaid: Prepaid | None = None
    """The credits set aside for direct calls; None in committees other than `main`."""
    models: ModelNames | None = None
    sharing: SharingState | None = None
    partners: PartnerList | None = None
    """None in committees other than `main`."""
    outside: OutsideAddress | None = None
    limited_address: str = ""
    """While the node has neither a partner nor an address on the internet: the address that an
    invitation names, and who can reach it."""
    concerns: tuple[StatusConcern, ...] = ()
    """The troubles of the other fields, each once and the worst first, without `halts`."""


class Health(Answer, frozen=True):
    """The response to a health check, which identifies the node. It is the only response that needs
    no access token."""

    status: Literal["ok"]
    peer_id: str


class Ready(Answer, frozen=True):
    """The response to a readiness check. A node is ready when it has caught up and is connected to
    a quorum of each of its committees.

    `missing` says what is not so. `halts` are markets of the founding committee that stand still:
    no fault of the node, and it is ready all the same.
    """

    ready: bool
    missing: tuple[str, ...]
    halts: tuple[HaltedMarket, ...] = ()
