"""The command `econode peers`: its options, and what it shows without any."""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import HomeOption, JsonOption, open_client, render_table, show
from node.commands.reading import read_peer, read_peer_part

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
    typer.Option(metavar="PEERID", help="Forgive this seller its wrong results.", parser=read_peer),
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
    work: Annotated[
        str | None, typer.Option(metavar="KIND", help="For which work, such as model:llama.")
    ] = None,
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
    for is_lone, remedy in (
        (invited and block is None, "--with-invited widens a block: add --block PEERID"),
        (work and not accept_price, "--work narrows a yes to a price: add --accept-price PEERID"),
    ):
        if is_lone:
            raise typer.BadParameter(remedy)
    if bool(grant) != bool(granted or read):
        raise typer.BadParameter(
            "give --grant PEERID with --free, --network, --gpu, --index or --read"
        )
    if any(rights_options):
        keys = ["trusted"] if trust or untrust else granted
        _change_rights(trust or grant, untrust or revoke, keys, read or [], home, json)
    elif any(agreed):
        _change_agreements(allow, disallow, allow_all, accept_price, work, home, json)
    elif seller := avoid or unavoid:
        (avoid_list.avoid_seller if avoid else avoid_list.unavoid_seller)(seller, home, json)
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
    work: str | None,
    home: Path | None,
    json: bool,
) -> None:
    from node.commands.peers import agreements

    if accept_price is not None:
        agreements.accept_price(accept_price, work, home, json)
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
    from node.commands.peers.standings import render_markets, render_standings
    from node.monitoring.partners.routes import STANDINGS
    from node.sharing.routes import TRUSTED

    with open_client(home) as client:
        listing = client.peers()
        known = client.call(STANDINGS)
        partners = [standing for standing in known.standings if not standing.this_node]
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
        records += [*render_markets(known.markets), ""] if known.markets else []
        records += [*render_readers(readers), ""] if readers and partners else []
        return records + (render_table(head, rows, optional) if rows else ["no peers"])

    document = msgspec.to_builtins(listing)
    if partners:
        document["standings"] = msgspec.to_builtins(partners)
        document["markets"] = msgspec.to_builtins(known.markets)
        document["readers"] = msgspec.to_builtins(readers)
    show(document, json, render)


def _show_records(forgiven: str | None, home: Path | None, json: bool) -> None:
    """Print the records of sellers, after forgiving the seller `forgiven`, if any."""
    from node.tasks.forecasts import routes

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


def register(app: typer.Typer) -> None:
    app.command("peers")(peers)
