"""The commands `econode status` and `dashboard`, which show the running node's state."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import format_count
from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    open_client,
    open_home,
    render_pairs,
    shorten,
    show,
)
from node.commands.copying import complete_commands
from node.commands.naming import name_peers_in
from node.tasks.commands.wait_reasons import tell_halt

if TYPE_CHECKING:
    from node.home.folder import Home
    from node.schemas.status import Holding, ModelNames, OwnTrade, Reliance, Status, Trading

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
        rows += _list_concerns(state)
        rows += _list_key_reminder(open_home(home))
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
        rows += _list_key_reminder(open_home(home)) + _list_concerns(state)
    show(state, json, lambda: render_pairs(rows))


def _list_key_reminder(home: Home) -> list[tuple[str, str]]:
    from node.home import key_copy

    if not key_copy.lacks_key_copy(home):
        return []
    return [("key", complete_commands(f"save a copy: {key_copy.REMEDY}"))]


def _list_concerns(state: Status) -> list[tuple[str, str]]:
    """The last rows. Those on trading and partners have the other concerns."""
    from node.monitoring.concerns import list_concerns

    concerns = list_concerns(state)
    rows = [("halted", tell_halt(halt)) for halt in state.halts]
    if state.own and state.own.awaiting:
        results = format_count(state.own.awaiting, "result")
        listing = complete_commands("econode task list --state delivered")
        rows.append(("to judge", f"{results}, paid in full unless you answer: {listing}"))
    for kind, label in (("address", "address"), ("warning", "warning"), ("alarm", "ALARM")):
        rows += [
            (label, "; ".join(filter(None, (concern.text, concern.remedy))))
            for concern in concerns
            if concern.kind == kind
        ]
    return rows


def _list_details(state: Status, path: Path) -> list[tuple[str, str]]:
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


def _list_sharing(state: Status) -> list[tuple[str, str]]:
    """The status rows on partners and sharing."""
    from node.commands.status.sharing_words import describe_state, list_partners

    partners = list_partners(state.partners) if state.partners else []
    if state.sharing:
        return [*partners, describe_state(state.sharing)]
    return partners


def _list_calls(state: Status) -> list[tuple[str, str]]:
    from node.commands.status.prepaid import list_call_rows

    partners = state.partners.partners if state.partners else ()
    return list_call_rows(state.prepaid, {partner.peer_id: partner.name for partner in partners})


def _list_models(models: ModelNames | None) -> list[tuple[str, str]]:
    """The status row on language models."""
    if models is None:
        return []
    sold, usable = (", ".join(names) or "none" for names in (models.sold, models.usable))
    return [("models", f"sells {sold}; can use {usable}")]


def _list_trading(trading: Trading | None) -> list[tuple[str, str]]:
    """The status rows on whether trading works."""
    if trading is None:
        return []
    if trading.works:
        return [("trading", "works")]
    return [("trading", f"STOPPED: {trading.reason}"), ("to do", trading.remedy)]


def _describe_reliance(reliance: Reliance | None, me: str) -> str:
    """Name the nodes without which the network stops."""
    if reliance is None:
        return ""
    if not reliance.peers:
        return "no single node"
    names = ", ".join("this node" if peer == me else peer for peer in reliance.peers)
    return f"{names} ({reliance.reason}); {reliance.remedy}"


def _list_own(
    own: OwnTrade | None, offers: tuple[str, ...] | None, home: Path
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
        *(("not free", _describe_holding(holding)) for holding in own.holdings),
        ("offers", ", ".join(offers or own.offers) or "none"),
        ("work", f"selling {own.selling} tasks, checking {own.checking}, buying {own.buying}"),
        disk,
    ]


def _describe_holding(holding: Holding) -> str:
    from node.machine.local_time import tell_clock

    time = "" if holding.returns_ms is None else f" {tell_clock(holding.returns_ms)}"
    return f"{holding.credits:,} {name_peers_in(holding.where)}; {holding.returns}{time}"


def _describe_reachability(dialable: bool | None, relays: tuple[str, ...]) -> str:
    if relays:
        return f"through {', '.join(relays)}"
    if dialable is None:
        return "no peer has reported yet whether it can reach this node"
    if dialable:
        return "directly"
    return "only over outgoing connections: see `econode doctor`"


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
    from node.client.http import not_running
    from node.machine.browser import open_privately
    from node.routes import core as routes

    with open_client(home) as client:
        client.call(routes.HEALTH)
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
