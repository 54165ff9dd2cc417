"""The commands of `econode stake`, which show balances, pay credits, and bond them as a deposit."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import Unclear, read_whole
from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    hint_next,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    render_table,
    show,
)
from node.commands.reading import parse_peer, read_peer, read_peer_part, resolve_peer

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.ledger.crossings.schemas import Crossings
    from node.schemas.credits import Account
    from node.schemas.views import StakeFacts

AMOUNT_MAX = (1 << 63) - 1
FACTS_MAX = 100
"""A copy of `node.schemas.views.STAKE_FACTS_PER_PAGE_MAX`, which is slow to import."""
POLL_S = 0.2
"""The interval at which a transfer to another committee is polled."""

stake_app = make_app("""Show balances, pay and bond credits.

Credits are the network's unit of payment. To bond credits is to lock them as a security
deposit, which is lost for cheating.
""")
AmountArgument = Annotated[int, typer.Argument(min=1, max=AMOUNT_MAX, help="Credits.")]

PeerArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[PEERID]",
        help="Show only this account.",
        show_default=False,
        parser=read_peer_part,
    ),
]


@stake_app.command("show")
def show_stake(
    account: PeerArgument = None,
    certificates: Annotated[
        bool,
        typer.Option(
            "--certificates",
            help="With PEERID: also show the account's latest facts, each with its proof.",
        ),
    ] = False,
    limit: Annotated[
        int, typer.Option(min=1, max=FACTS_MAX, help="Maximum number of facts to show.")
    ] = 20,
    cursor: Annotated[
        str | None,
        typer.Option(
            metavar="CURSOR", help="Continue from the cursor of the previous page of facts."
        ),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the balances of all accounts, or of one.

    --certificates adds the log's records that involve the account. --json includes their full
    proofs: record, Merkle path, headers and the quorum's certificate.

    \b
    Example:
      econode stake show
      econode stake show 12D3KooW… --certificates
    """
    import msgspec

    from node.routes import core as routes

    if certificates and account is None:
        raise typer.BadParameter("--certificates needs a PEERID: the account to prove")
    with open_client(home, committee) as client:
        account = None if account is None else resolve_peer(client, account)
        stake = client.stake(account)
        crossing = client.crossings()
        facts = None
        if certificates and account:
            facts = client.call(routes.STAKE_FACTS, account=account, limit=limit, cursor=cursor)
    head = ("account", "free", "bonded", "leaving", "locked", "escrow")
    rows = [
        (
            balance.peer_id,
            balance.free,
            balance.bonded,
            count_leaving(balance),
            balance.locked,
            balance.escrow,
        )
        for balance in stake.accounts
    ]
    totals = [
        *([("account", account)] if account else []),  # the table may shorten it
        ("in transit", stake.transit),
        ("treasury", stake.treasury),
        ("burned", stake.burned),
        ("minted", stake.minted),
        ("conserved", {True: "yes", False: "NO", None: "not checked"}[stake.conserved]),
        ("after position", stake.position),
    ]
    document = {**msgspec.to_builtins(stake), **msgspec.to_builtins(crossing)}
    lines = [*render_table(head, rows), "", *render_pairs(totals), *_render_crossings(crossing)]
    if facts is not None:
        document["proven"] = msgspec.to_builtins(facts)
        lines += ["", *_render_facts(facts)]
    show(document, json, lambda: lines)
    if facts is not None and facts.next is not None:
        hint_next("--cursor", facts.next, json)


def _render_facts(page: StakeFacts) -> list[str]:
    head = ("position", "fact", "moves", "certified by")
    rows = [
        (
            fact.position,
            fact.fact["kind"],
            ", ".join(
                f"{move['amount']} {move['source_bucket']} to {move['target_bucket']}"
                for move in fact.fact["moves"]
                if page.account in (move["source"], move["target"])
            ),
            "nothing yet" if fact.certified is None else f"position {fact.certified}",
        )
        for fact in page.facts
    ]
    return render_table(head, rows) if rows else ["no facts"]


def _render_crossings(listing: Crossings) -> list[str]:
    """Format the bridges to other committees, and the pending transfers over them."""
    lines: list[str] = []
    if listing.borders:
        head = ("bridge to", "sent", "arrived", "its epoch", "known until", "state")
        bridge_rows = [
            (
                bridge.committee,
                bridge.sent,
                bridge.arrived,
                bridge.epoch,
                datetime.fromtimestamp(bridge.stale_ms // 1000, UTC).isoformat(),
                "FROZEN" if bridge.frozen else "open",
            )
            for bridge in listing.borders
        ]
        lines += ["", *render_table(head, bridge_rows)]
    if listing.crossings:
        rows = [
            (pending.source, pending.target, pending.to, pending.amount, pending.state)
            for pending in listing.crossings
        ]
        transfers_head = ("on its way from", "to", "account", "amount", "state")
        lines += ["", *render_table(transfers_head, rows)]
    return lines


@stake_app.command("transfer")
def transfer(
    to: Annotated[
        str, typer.Argument(metavar="PEERID", help="The account to pay.", parser=read_peer)
    ],
    amount: AmountArgument,
    committee: CommitteeOption = MAIN,
    to_committee: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The recipient's committee, if different: the parent or a child of this"
            " committee.",
            show_default=False,
        ),
    ] = None,
    timeout: Annotated[
        str,
        typer.Option(
            metavar="TIME",
            help="How long to wait for the credits to arrive in the other committee: 60s, 5m.",
        ),
    ] = "60s",
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Pay credits from this node's account to another account.

    Returns when the payment is executed. --to-committee pays an account in another committee's
    ledger: that of the committee that formed this one, or of one that this one formed. The command
    then waits until the credits have arrived; they arrive even if it is interrupted.

    \b
    Example:
      econode stake transfer 12D3KooW… 250
      econode stake transfer 12D3KooW… 250 --to-committee work
    """
    wait_ms = parse_duration(timeout)
    with open_client(home, committee) as client:
        if to_committee is not None and to_committee != committee:
            _transfer_between_committees(client, to, amount, to_committee, wait_ms, json)
            return
        executed = client.transfer(to, amount)
    pairs = [("paid", amount), ("to", to), ("position", executed.position)]
    show(executed, json, lambda: render_pairs(pairs))


@stake_app.command("pay")
def pay_all(
    payments: Annotated[
        list[str],
        typer.Argument(metavar="PEERID=AMOUNT", help="Each account and its amount.", parser=str),
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Pay several accounts atomically: all or none.

    \b
    Example:
      econode stake pay 12D3KooW…=250 12D3KooX…=40
    """
    amounts: dict[str, int] = {}
    for payment in payments:
        to, equals, amount = payment.partition("=")
        if not equals:
            raise typer.BadParameter(
                f"expected PEERID=AMOUNT, got {payment!r}; to pay one account: econode stake"
                " transfer"
            )
        peer = parse_peer(to, "PEERID=AMOUNT")
        if peer in amounts:
            raise typer.BadParameter(
                f"{peer} is named twice as a recipient: give one amount for it"
            )
        amounts[peer] = _read_amount(amount)
    with open_client(home, committee) as client:
        executed = client.pay_all(amounts)
    pairs = [
        ("paid", sum(amounts.values())),
        ("accounts", len(amounts)),
        ("position", executed.position),
    ]
    show(executed, json, lambda: render_pairs(pairs))


def _read_amount(text: str) -> int:
    try:
        return read_whole(text, 1, AMOUNT_MAX)
    except Unclear as error:
        raise typer.BadParameter(str(error)) from None


def _transfer_between_committees(
    client: NodeClient, to: str, amount: int, to_committee: str, wait_ms: int, json: bool
) -> None:
    """Send credits to another committee, and print their progress until they have arrived."""
    import time

    from node.problem import Problem

    deadline = time.monotonic() + wait_ms / 1000
    progress = client.export(to, amount, to_committee)
    hint(f"left {progress.source} at position {progress.exported_position}", json)
    reported_state = "exported"
    while progress.state != "imported":
        if time.monotonic() > deadline:
            raise Problem(
                "on-its-way",
                f"{amount} credits have left {progress.source} and not arrived in"
                f" {progress.target} yet: the transfer between these two committees' ledgers is"
                " still in progress",
                remedy="they will still arrive: `econode stake show` shows their progress",
                status=504,
            )
        time.sleep(POLL_S)
        progress = client.crossing(progress.operation)
        if progress.state == "certified" and reported_state != progress.state:
            reported_state = progress.state
            hint(
                f"a quorum of {progress.source} has certified the transfer; the proof goes to"
                f" {progress.target}",
                json,
            )
    arrived = "" if progress.imported_position is None else progress.imported_position
    pairs = [
        ("paid", amount),
        ("to", to),
        ("in", progress.target),
        (f"position in {progress.source}", progress.exported_position),
        (f"position in {progress.target}", arrived),
    ]
    show(progress, json, lambda: render_pairs(pairs))


@stake_app.command("bond")
def bond(
    amount: AmountArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Lock some of this node's spendable credits as a security deposit (its bond).

    A bond is required to bid for tasks (bond_min) and to be a member (member_bond_min). It is
    burned if the node is caught cheating.

    \b
    Example:
      econode stake bond 1000
    """
    with open_client(home, committee) as client:
        executed = client.bond(amount)
    pairs = [("bonded", amount), ("position", executed.position)]
    show(executed, json, lambda: render_pairs(pairs))


@stake_app.command("unbond")
def unbond(
    amount: AmountArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Start withdrawing credits from this node's security deposit (its bond).

    The credits become free after the network's unbonding_ms. Until then they can still be burned
    for cheating, but no longer count towards a required bond.

    \b
    Example:
      econode stake unbond 1000
    """
    from node.routes import core as routes
    from node.schemas.credits import Bond

    with open_client(home, committee) as client:
        executed = client.call(routes.UNBOND, Bond(amount=amount))
    due_s = executed.fact["due_ms"] // 1000
    due = datetime.fromtimestamp(due_s, UTC).isoformat()
    pairs = [("on its way out", amount), ("free from", due), ("position", executed.position)]
    show(executed, json, lambda: render_pairs(pairs))


def count_leaving(account: Account) -> int:
    """The credits that the account is withdrawing from its bond."""
    return sum(unbonding.amount for unbonding in account.unbondings)
