"""The commands `econode status`, `peers` and `dashboard`, which show the running node's state."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    open_client,
    open_home,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.copying import complete_commands
from node.commands.naming import name_peers_in
from node.commands.reading import read_peer, read_peer_part
from node.features.tasks.tasks.commands.wait_reasons import tell_halt

if TYPE_CHECKING:
    from node.schemas.service import ModelNames, OwnTrade, Reliance, Status, Trading

_MEASURE_SECONDS = 0.5


def status(
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
    shows_all: Annotated[
        bool, typer.Option("--all", help="Show every machine and all details.")
    ] = False,
) -> None:
    """Show your machines, jobs and credits.

    Begins with whether trading works, and if not, why and what to do. A terminal then shows the
    machines, running jobs, credits, and all warnings. With --all, or in a pipe, it shows the
    details: offers, disk, committee, log position, connections and memory use.

    \b
    Example:
      econode status
      econode status --all
    """
    with open_client(home, committee) as client:
        state = client.status()
        work = None
        queue_rows = []
        if state.partners and not json:
            from node.commands.status import short_status

            queue_rows = short_status.fetch_queue_rows(client)
            work = short_status.fetch_work(client)
    rows = _list_trading(state.trading)
    if work and sys.stdout.isatty() and not shows_all:
        pool, jobs = work
        rows = [
            (label, name_peers_in(text) if label == "trading" else text) for label, text in rows
        ]
        if state.trading and state.trading.works and short_status.are_all_partners_offline(pool):
            rows = [("trading", "works, but no partner is online")]
        rows += short_status.list_short_rows(state, pool, jobs, queue_rows)
        # One alarm only repeats the rows on trading.
        repeated = f"{state.trading.reason}; {state.trading.remedy}" if state.trading else ""
        rows += [(label, text) for label, text in _list_troubles(state) if text != repeated]
        rows.append(("details", complete_commands("econode status --all")))
    else:
        if work and shows_all:
            pool, jobs = work
            rows += short_status.list_machines(pool, pool.count)
            rows += short_status.list_jobs(jobs, len(jobs), queue_rows)
        elif work:
            pool, _ = work
            rows += short_status.list_command_rows(pool) + queue_rows
        rows += _list_details(state, open_home(home).path)
        rows += _list_troubles(state)
    show(state, json, lambda: render_pairs(rows))


def _list_troubles(state: "Status") -> list[tuple[str, str]]:
    rows = [("halted", tell_halt(halt)) for halt in state.halts]
    rows += [("warning", warning) for warning in state.warnings]
    rows += [("ALARM", alarm) for alarm in state.alarms]
    if state.frozen_borders:
        rows.append(("ALARM", f"frozen: the bridge to {', '.join(state.frozen_borders)}"))
    return rows


def _list_details(state: "Status", path: Path) -> list[tuple[str, str]]:
    faults = "it survives no fault" if state.f == 0 else f"it survives {state.f}"
    pairs = [
        ("peer", state.peer_id),
        ("network", f"{state.network} ({shorten(state.network_id, 16)})"),
        ("roles", ", ".join(state.roles)),
        ("committee", f"{state.committee_name} ({state.committee})"),
        ("members", f"epoch {state.epoch}: n = {state.n}, f = {state.f}, q = {state.q} ({faults})"),
        ("depends on", _describe_reliance(state.depends_on, state.peer_id)),
        ("view", f"{state.view}, led by {state.primary}"),
        ("position", f"{state.position} (certified to {state.certified_position})"),
        ("checkpoint", str(state.stable_checkpoint)),
        ("head", state.head),
        ("state root", state.state_root),
        ("logs root", state.logs_root),
        ("peers", f"{state.connected_peers} connected"),
        ("reached", _describe_reachability(state.dialable, state.relays)),
        *([("router", state.router.detail)] if state.router else []),
        ("pending", f"{state.pending_operations} operations"),
        ("refused", f"{state.faults} messages from faulty peers"),
        ("memory", f"{state.rss_bytes / (1 << 20):.1f} MiB"),
        ("up", f"{state.uptime_s:.0f} s"),
        ("version", state.version),
    ]
    pairs = [(name, value) for name, value in pairs if value != ""]
    offers = state.partners.own_offers if state.partners else None
    own_rows = [
        *_list_sharing(state),
        *_list_own(state.own, offers, path),
        *_list_models(state.models),
    ]
    return [*_list_calls(state), *own_rows, *pairs]


def _list_sharing(state: "Status") -> list[tuple[str, str]]:
    """The status rows on partners and sharing."""
    from node.commands.status.sharing_words import describe_state, list_partners

    partners = list_partners(state.partners) if state.partners else []
    if state.sharing:
        return [*partners, describe_state(state.sharing)]
    return partners


def _list_calls(state: "Status") -> list[tuple[str, str]]:
    from node.commands.status.prepaid import list_call_rows

    partners = state.partners.partners if state.partners else ()
    return list_call_rows(state.prepaid, {partner.peer_id: partner.name for partner in partners})


def _list_models(models: "ModelNames | None") -> list[tuple[str, str]]:
    """The status row on language models."""
    if models is None:
        return []
    sold, usable = (", ".join(names) or "none" for names in (models.sold, models.usable))
    return [("models", f"sells {sold}; can use {usable}")]


def _list_trading(trading: "Trading | None") -> list[tuple[str, str]]:
    """The status rows on whether trading works."""
    if trading is None:
        return []
    if trading.works:
        return [("trading", "works")]
    return [("trading", f"STOPPED: {trading.reason}"), ("to do", trading.remedy)]


def _describe_reliance(reliance: "Reliance | None", me: str) -> str:
    """Name the nodes without which the network stops."""
    if reliance is None:
        return ""
    if not reliance.peers:
        return "no single node"
    names = ", ".join("this node" if peer == me else peer for peer in reliance.peers)
    return f"{names} ({reliance.reason}); {reliance.remedy}"


def _list_own(
    own: "OwnTrade | None", offers: tuple[str, ...] | None, home: Path
) -> list[tuple[str, str]]:
    """The status rows on credits, offers, work and disk."""
    import shutil

    from econode.text.memory_sizes import format_memory_size
    from node.machine.folder_size import measure_folder

    used, is_whole = measure_folder(home, _MEASURE_SECONDS)
    free = format_memory_size(shutil.disk_usage(home).free)
    disk = (
        "disk",
        f"{'' if is_whole else 'at least '}{format_memory_size(used)} in {home}, {free} free",
    )
    if own is None:
        return [disk]
    return [
        ("credits", f"{own.free} free, {own.bonded} bonded, {own.held} held for open trades"),
        ("offers", ", ".join(offers or own.offers) or "none"),
        ("work", f"selling {own.selling} tasks, checking {own.checking}, buying {own.buying}"),
        disk,
    ]


def _describe_reachability(dialable: bool | None, relays: tuple[str, ...]) -> str:
    if relays:
        return f"through {', '.join(relays)}"
    if dialable is None:
        return "no peer has reported yet whether it can reach this node"
    if dialable:
        return "directly"
    return "only over outgoing connections: see `econode doctor`"


_BlockOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Sell nothing to this account.", parser=read_peer),
]
_TrustOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID", help="Let this seller change any file of a project.", parser=read_peer
    ),
]
_UntrustOption = Annotated[
    str | None, typer.Option(metavar="PEERID", help="Stop trusting this seller.", parser=read_peer)
]
_AvoidOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Give this seller none of your work.", parser=read_peer),
]
_UnavoidOption = Annotated[
    str | None, typer.Option(metavar="PEERID", help="Take back --avoid.", parser=read_peer)
]
_AllowOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Let this seller read your work.", parser=read_peer),
]
_DisallowOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Take this seller off that list.", parser=read_peer),
]
_AllowAllOption = Annotated[
    bool | None,
    typer.Option("--allow-all/--no-allow-all", help="Let all accounts of the network read it."),
]
_AcceptPriceOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Agree to this seller's higher price.", parser=read_peer),
]
_GrantOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID", help="Give this buyer what the next five options name.", parser=read_peer
    ),
]
_RevokeOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Take back all grants of this buyer.", parser=read_peer),
]
_ForgiveOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Forgive this seller a lost check.", parser=read_peer),
]
_ReadOption = Annotated[
    list[str] | None,
    typer.Option(metavar="NAME=FOLDER", help="A folder that its commands read at /shared/NAME."),
]
_UnblockOption = Annotated[
    str | None,
    typer.Option(metavar="PEERID", help="Sell to this account again.", parser=read_peer),
]
_RecordsOption = Annotated[
    bool, typer.Option("--records", help="List the sellers that this node checks or avoids.")
]
_UsageOption = Annotated[
    bool, typer.Option("--usage", help="Show who ran how much here, and for you, by day.")
]
_ReinstateOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID",
        help="Take back a machine of yours that a lost one has removed here.",
        parser=read_peer_part,
    ),
]
_RemoveOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID", help="Remove a machine of yours from all others.", parser=read_peer_part
    ),
]


def peers(
    home: HomeOption = None,
    json: JsonOption = False,
    records: _RecordsOption = False,
    forgive: _ForgiveOption = None,
    usage: _UsageOption = False,
    block: _BlockOption = None,
    invited: Annotated[
        bool, typer.Option("--with-invited", help="Also block those whom it has brought in.")
    ] = False,
    unblock: _UnblockOption = None,
    trust: _TrustOption = None,
    untrust: _UntrustOption = None,
    avoid: _AvoidOption = None,
    unavoid: _UnavoidOption = None,
    readers: Annotated[
        bool, typer.Option("--readers", help="List who may read your work.")
    ] = False,
    allow: _AllowOption = None,
    disallow: _DisallowOption = None,
    allow_all: _AllowAllOption = None,
    accept_price: _AcceptPriceOption = None,
    grant: _GrantOption = None,
    free: Annotated[bool, typer.Option("--free", help="Free functions and commands.")] = False,
    network: Annotated[bool, typer.Option("--network", help="The public internet.")] = False,
    gpu: Annotated[bool, typer.Option("--gpu", help="This machine's GPUs.")] = False,
    index: Annotated[bool, typer.Option("--index", help="Your private package indexes.")] = False,
    read: _ReadOption = None,
    revoke: _RevokeOption = None,
    rights: Annotated[
        bool, typer.Option("--rights", help="List trust, grants and avoided sellers.")
    ] = False,
    mine: Annotated[bool, typer.Option("--mine", help="List your own machines.")] = False,
    remove: _RemoveOption = None,
    reinstate: _ReinstateOption = None,
    confirm: Annotated[
        bool, typer.Option("--confirm", help="Put the rights of a restored backup in force.")
    ] = False,
) -> None:
    """List, trust, avoid or block peers.

    \b
    Example:
      econode peers
      econode peers --allow PEERID
      econode peers --avoid PEERID
      econode peers --block PEERID --with-invited
      econode peers --grant PEERID --free
    """
    from node.commands.peers import avoid_list, machines, partners, restored_rights

    flags = {"free": free, "network": network, "gpu": gpu, "index": index}
    granted = [key for key, is_on in flags.items() if is_on]
    rights_options = (trust, untrust, grant, revoke, rights)
    actions = (records or forgive, mine or remove, usage, block, unblock, *rights_options)
    agreed = (readers, allow, disallow, allow_all is not None, accept_price)
    if sum(map(bool, (*actions, *agreed, reinstate, confirm, avoid, unavoid))) > 1:
        raise typer.BadParameter("give only one of --records, --usage, --block and the like")
    if invited and block is None:
        raise typer.BadParameter("--with-invited widens a block: add --block PEERID")
    if bool(grant) != bool(granted or read):
        raise typer.BadParameter(
            "give --grant PEERID with --free, --network, --gpu, --index or --read"
        )
    if any(rights_options):
        keys = ["trusted"] if trust or untrust else granted
        _change_rights(trust or grant, untrust or revoke, keys, read or [], home, json)
    elif any(agreed):
        _change_agreements(allow, disallow, allow_all, accept_price, home, json)
    elif avoid is not None:
        avoid_list.avoid_seller(avoid, home, json)
    elif unavoid is not None:
        avoid_list.unavoid_seller(unavoid, home, json)
    elif remove is not None:
        machines.remove_machine(remove, home, json)
    elif reinstate is not None:
        machines.reinstate_machine(reinstate, home, json)
    elif confirm:
        restored_rights.confirm_rights(home, json)
    elif mine:
        machines.show_machines(home, json)
    elif usage:
        partners.show_usage(home, json)
    elif (peer := block or unblock) is not None:
        key = "blocked_with_invited" if invited else "blocked"
        partners.change_block(peer, key if block else None, home, json)
    elif records or forgive is not None:
        _show_records(forgive, home, json)
    else:
        _show_peers(home, json)


def _change_agreements(
    allow: str | None,
    disallow: str | None,
    allow_all: bool | None,
    accept_price: str | None,
    home: Path | None,
    json: bool,
) -> None:
    from node.commands.peers import agreements

    if accept_price is not None:
        agreements.accept_price(accept_price, home, json)
    elif allow or disallow or allow_all is not None:
        agreements.change_readers(allow or disallow or "*", bool(allow or allow_all), home, json)
    else:
        agreements.show_readers(home, json)


def _change_rights(
    grant_to: str | None,
    revoke_from: str | None,
    keys: list[str],
    folders: list[str],
    home: Path | None,
    json: bool,
) -> None:
    from node.commands.peers import rights

    if grant_to:
        rights.grant_rights(grant_to, keys, folders, home, json)
    elif revoke_from:
        rights.revoke_rights(revoke_from, "trusted" in keys, home, json)
    else:
        rights.show_rights(home, json)


def _show_peers(home: Path | None, json: bool) -> None:
    import msgspec

    from node.commands.peers.agreements import render_readers
    from node.commands.peers.standings import fetch_standings, render_standings
    from node.features.pooling.sharing.routes import TRUSTED

    with open_client(home) as client:
        listing = client.peers()
        partners = [standing for standing in fetch_standings(client) if not standing.this_node]
        readers = client.call(TRUSTED).readers
    head = ("peer", "address", "connected", "rtt ms", "in", "out", "dropped", "last error")
    rows = [
        (
            peer.peer_id,
            peer.address,
            "yes" if peer.connected else "no",
            None if peer.rtt_ms is None else f"{peer.rtt_ms:.1f}",
            peer.frames_in,
            peer.frames_out,
            peer.dropped,
            peer.last_error,
        )
        for peer in listing.peers
    ]
    optional = ("dropped", "out", "in", "rtt ms")

    def render() -> list[str]:
        records = [*render_standings("partner", partners), ""] if partners else []
        records += [*render_readers(readers), ""] if readers and partners else []
        return records + (render_table(head, rows, optional) if rows else ["no peers"])

    document = msgspec.to_builtins(listing)
    if partners:
        document["standings"] = msgspec.to_builtins(partners)
        document["readers"] = msgspec.to_builtins(readers)
    show(document, json, render)


def _show_records(forgiven: str | None, home: Path | None, json: bool) -> None:
    """Print the records of sellers, after forgiving the seller `forgiven`, if any."""
    from node.features.tasks.forecasts import routes

    with open_client(home) as client:
        if forgiven is None:
            listing = client.call(routes.SELLERS)
        else:
            listing = client.call(routes.FORGIVE, peer=forgiven)
    head = ("seller", "passed checks", "checked", "avoided", "suspect through")
    rows = [
        (
            seller.peer_id,
            seller.passed,
            f"1 in {seller.one_in}",
            "yes" if seller.avoided else "no",
            seller.suspect_through,
        )
        for seller in listing.sellers
    ]
    empty = "no seller has a record of checked work; `econode peers` shows those of models"
    show(listing, json, lambda: render_table(head, rows) if rows else [empty])


def dashboard(
    browse: Annotated[
        bool, typer.Option("--open", help="Also open it in this machine's browser.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Print the URL of the dashboard.

    The URL contains the API token: anyone who has it can spend this node's credits. The part after
    # stays in the browser.

    \b
    Example:
      econode dashboard --open
    """
    from node.client.client import not_running
    from node.machine.browser import open_privately

    with open_client(home) as client:
        client.health()
    node_home = open_home(home)
    url = node_home.find_dashboard()
    if url is None:
        raise not_running(node_home)
    show({"url": url}, json, lambda: [url])
    if browse:
        open_privately(url)


def register(app: typer.Typer) -> None:
    app.command("dashboard")(dashboard)
    app.command("status")(status)
    app.command("peers")(peers)
