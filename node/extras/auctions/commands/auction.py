"""econode auction open, bid, list, show, cancel, deliver, result, accept: trade by auction."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import (
    MAIN,
    PAGE_DEFAULT,
    CommitteeOption,
    CursorOption,
    HomeOption,
    JsonOption,
    LimitOption,
    OutputOption,
    hint,
    hint_next,
    hint_unlisted,
    make_app,
    open_client,
    parse_duration,
    read_newest,
    render_pairs,
    render_table,
    shorten,
    show,
    show_bytes,
)
from node.commands.reading import read_id, read_peer
from node.extras.auctions.commands import certificates as auction_files
from node.extras.auctions.commands import watch as auction_watch
from node.extras.auctions.commands.lots import name_bundle, parse_bundle, parse_lots
from node.extras.auctions.commands.text import (
    render_auction,
    render_summaries,
    render_task,
)
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.extras.auctions.schemas import AuctionOrder

CREDITS_MAX = (1 << 63) - 1
PPM = 1_000_000
KINDS = ("english", "dutch", "first_price", "vickrey", "multi_unit", "combinatorial", "call")

app = make_app("""Sell and buy without an auctioneer.

Open auctions, bid in them and deliver what was sold. The network's nodes compute winners and
payments together.
""")
app.command("watch")(auction_watch.watch)
app.command("verify")(auction_files.verify)
app.command("certificate")(auction_files.certificate)

AuctionArgument = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="An auction's id, or a prefix of at least 4 digits.", parser=read_id
    ),
]
WinnerOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID",
        help="Which winner, if there are several.",
        parser=read_peer,
    ),
]


def _credits(text: str, least: int = 0) -> Any:
    return typer.Option(min=least, max=CREDITS_MAX, help=text, show_default=False)


def _duration(text: str) -> Any:
    return typer.Option(metavar="TIME", help=text)


LotOption = Annotated[
    list[str],
    typer.Option(
        metavar="NAME[:LIMIT]",
        help="An item to sell or buy; repeatable in a combinatorial or call auction. LIMIT is the"
        " reserve price when selling [0], or the highest price when buying.",
    ),
]
CapOption = Annotated[
    int, _credits("When selling: the highest allowed bid. A sealed bid locks this amount.")
]
UnitsOption = Annotated[int, typer.Option(min=1, max=256, help="multi_unit: the number of units.")]
PayAsBidOption = Annotated[
    bool, typer.Option("--pay-as-bid", help="combinatorial: winners pay what they bid.")
]
IncrementOption = Annotated[int, _credits("english: the minimum step between bids. [1]", 1)]
StartOption = Annotated[int, _credits("dutch: the starting price. [selling: the cap; buying: 1]")]
StepOption = Annotated[int, _credits("dutch: the size of each price step. [1]", 1)]
BidderOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PEERID",
        help="Allow only these bidders; bidding ends once all have bid.",
        parser=read_peer,
    ),
]
DeliverOption = Annotated[
    str | None,
    _duration(
        "Time for the seller to deliver; if omitted, the price is paid when the auction ends."
    ),
]
AcceptOption = Annotated[
    str,
    _duration(
        "With --deliver-in: time for the buyer to object; after that the full price is paid."
    ),
]


@app.command("open")
def open_auction(
    kind: Annotated[str, typer.Argument(metavar="KIND", help=f"One of {', '.join(KINDS)}.")],
    lot: LotOption,
    sell: Annotated[
        bool, typer.Option("--sell", help="Sell the lots from this node's account.")
    ] = False,
    buy: Annotated[
        bool, typer.Option("--buy", help="Buy the lots for this node's account.")
    ] = False,
    cap: CapOption = 0,
    bid_for: Annotated[str, _duration("How long bidding stays open.")] = "60s",
    reveal_for: Annotated[str, _duration("Time for revealing sealed bids.")] = "10s",
    units: UnitsOption = 1,
    pay_as_bid: PayAsBidOption = False,
    increment: IncrementOption = 1,
    extend: Annotated[
        str, _duration("english: a late bid extends the auction to leave this much time.")
    ] = "10s",
    extend_max: Annotated[str, _duration("english: the limit on all extensions together.")] = "5m",
    start: StartOption = 0,
    step: StepOption = 1,
    step_time: Annotated[str, _duration("dutch: the time between price steps.")] = "1s",
    bidder: BidderOption = None,
    deliver_in: DeliverOption = None,
    accept_in: AcceptOption = "60s",
    text: Annotated[str, typer.Option(metavar="TEXT", help="Description of the first lot.")] = "",
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Open an auction, to sell (--sell) or to buy (--buy).

    \b
    Example:
      econode auction open vickrey --sell --lot gpu-hour:100 --cap 1000
      econode auction open english --sell --lot painting:50 --cap 5000 --increment 5
      econode auction open first_price --buy --lot logo:300 --deliver-in 1h
    """
    from node.extras.auctions.schemas import AuctionOrder

    terms: dict[str, Any] = {
        **_choose_side(kind, sell, buy),
        "lots": parse_lots(lot, text),
        "cap": cap,
        "bid_ms": parse_duration(bid_for),
        "bidders": tuple(bidder or ()),
    }
    if kind == "english":
        times = (parse_duration(extend), parse_duration(extend_max))
        terms |= {"increment": increment, "extend_ms": times[0], "extend_ms_max": times[1]}
    elif kind == "dutch":
        terms |= {"start": start or (cap if sell else 1), "step": step}
        terms["step_ms"] = parse_duration(step_time)
    else:
        terms |= {"reveal_ms": parse_duration(reveal_for), "units": units}
        terms["pricing"] = "pay_as_bid" if pay_as_bid else "vcg"
    if deliver_in is not None:
        times = (parse_duration(deliver_in), parse_duration(accept_in))
        terms |= {"delivery_ms": times[0], "accept_ms": times[1]}
    _open(AuctionOrder(**terms), home, committee, json)


def _choose_side(kind: str, sell: bool, buy: bool) -> dict[str, Any]:
    if sell == buy:
        raise typer.BadParameter(
            "give --sell or --buy, to say whether this node sells or buys in the auction"
        )
    if kind not in KINDS:
        raise typer.BadParameter(f"KIND must be one of {', '.join(KINDS)}, got {kind!r}")
    return {"kind": kind, "direction": "forward" if sell else "reverse"}


def _open(order: AuctionOrder, home: Path | None, committee: str, json: bool) -> None:
    import msgspec

    with open_client(home, committee) as client:
        opened = client.auctions.open(order)
    limit = "at least" if order.direction == "forward" else "at most"
    pairs: list[tuple[str, Any]] = [("auction", opened.auction), ("log position", opened.position)]
    pairs += [("lot", f"{lot.name}, {limit} {lot.limit}") for lot in order.lots]
    lots = [{"name": lot.name, "limit": lot.limit} for lot in order.lots]
    document = {**msgspec.to_builtins(opened), "lots": lots}
    show(document, json, lambda: render_pairs(pairs))
    follow = render_command("auction watch", opened.auction[:12], home=home, committee=committee)
    hint(f"follow it: {follow}", json)


@app.command("bid")
def bid(
    auction: AuctionArgument,
    price: Annotated[
        int | None,
        _credits(
            "Your price for a single lot; in a dutch auction, the worst price that you accept.", 1
        ),
    ] = None,
    bundle: Annotated[
        list[str] | None,
        typer.Option(
            metavar="LOT[,LOT]:PRICE",
            help="Bid on these lots together; at most one of your bundles wins.",
        ),
    ] = None,
    pass_: Annotated[
        bool,
        typer.Option(
            "--pass",
            help="Decline to bid in an auction that lists you as a bidder, so that nobody waits"
            " for you.",
        ),
    ] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Bid in an auction.

    A sealed bid is final. The node stores it in its home and reveals it when bidding closes. Keep
    the node running until then, or restart it in time: an unrevealed bid forfeits the credits that
    it locked.

    \b
    Example:
      econode auction bid 3f9a --price 120
      econode auction bid 3f9a --bundle cpu,gpu:300 --bundle gpu:180
    """
    chosen = (price is not None) + bool(bundle) + pass_
    if chosen != 1:
        raise typer.BadParameter(
            "give --price, --bundle or --pass: a bid for one item, a bid for a set of items, or no"
            " bid"
        )
    wanted = [parse_bundle(item) for item in bundle or ()]
    with open_client(home, committee) as client:
        lots = [lot.name for lot in client.auctions.show(auction).terms.lots] if wanted else []
        bundles = tuple(name_bundle(names, each, lots) for names, each in wanted)
        done = client.auctions.bid(auction, price, bundles)
    pairs = [("bid", done.said), ("auction", done.auction), ("log position", done.position)]
    show(done, json, lambda: render_pairs(pairs))


@app.command("list")
def list_auctions(
    state: Annotated[
        str | None, typer.Option(metavar="STATE", help="Only auctions in this state.")
    ] = None,
    mine: Annotated[bool, typer.Option("--mine", help="Only those this account opened.")] = False,
    tasks: Annotated[
        bool, typer.Option("--tasks", help="Show the auctions of tasks instead (reverse vickrey).")
    ] = False,
    limit: LimitOption = PAGE_DEFAULT,
    cursor: CursorOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List auctions, the newest first.

    \b
    Example:
      econode auction list --state bidding
    """
    with open_client(home, committee) as client:
        page: Any
        if tasks:
            page = read_newest(client.history.tasks, client.tasks, state, limit, cursor)
            head = ("task", "state", "capability", "budget", "round", "winner", "price")
            rows = [
                (
                    shorten(t.id),
                    t.state,
                    t.capability,
                    t.budget,
                    t.round,
                    shorten(t.executor, 16),
                    t.price,
                )
                for t in page.tasks
            ]
            lines = render_table(head, rows) if rows else ["no tasks"]
        else:
            newest = partial(client.history.auctions, mine=mine)
            by_id = partial(client.auctions.list, mine=mine)
            page = read_newest(newest, by_id, state, limit, cursor)
            lines = render_summaries(page.auctions)
    show(page, json, lambda: lines)
    if cursor is None:
        hint_unlisted(page, len(page.tasks if tasks else page.auctions), state, json)
    if page.next is not None:
        hint_next("--cursor", page.next, json)


@app.command("show")
def show_auction(
    auction: AuctionArgument,
    tasks: Annotated[
        bool, typer.Option("--tasks", help="Show the auctions of the task with this id instead.")
    ] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the terms of an auction, its bids and its result.

    \b
    Example:
      econode auction show 3f9a
    """
    with open_client(home, committee) as client:
        if tasks:
            task = client.task(auction)
            show(task, json, lambda: render_task(task))
            return
        found = client.auctions.show(auction)
    show(found, json, lambda: render_auction(found))


@app.command("cancel")
def cancel(
    auction: AuctionArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Cancel an auction that has no bids.

    \b
    Example:
      econode auction cancel 3f9a
    """
    with open_client(home, committee) as client:
        done = client.auctions.cancel(auction)
    show(done, json, lambda: render_pairs([("auction", done.id), ("state", done.state)]))


@app.command("deliver")
def deliver(
    auction: AuctionArgument,
    file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="The file to deliver; the buyer's node downloads it."),
    ] = None,
    note: Annotated[
        str, typer.Option(metavar="TEXT", help="A note on how the item was delivered.")
    ] = "",
    winner: WinnerOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Report the delivery of a sold item, with a file or a note.

    \b
    Example:
      econode auction deliver 3f9a --file logo.svg
    """
    if file is None and not note:
        raise typer.BadParameter(
            "give --file or --note: the file to deliver, or a text that says how the item was"
            " delivered"
        )
    with open_client(home, committee) as client:
        blob = None
        if file is not None:
            blob = client.put_blob(auction_files.read_delivery(file)).digest
        award = client.auctions.deliver(auction, winner, blob, note)
    pairs = [("delivered to", award.winner), ("lots", ", ".join(award.lots)), ("blob", blob or "")]
    show(award, json, lambda: render_pairs([pair for pair in pairs if pair[1]]))


@app.command("result")
def result(
    auction: AuctionArgument,
    output: OutputOption = None,
    winner: WinnerOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Download the file that the seller in an auction delivered.

    Prints the raw bytes. With --json and without --output, the JSON contains them as base64.

    \b
    Example:
      econode auction result 3f9a --out logo.svg
    """
    with open_client(home, committee) as client:
        data = client.auctions.result(auction, winner)
    show_bytes({"auction": auction}, data, output, json)


@app.command("accept")
def accept(
    auction: AuctionArgument,
    paid_ppm: Annotated[
        int,
        typer.Option(
            "--paid-ppm",
            min=1,
            max=PPM,
            help="Share of the price to pay, in millionths; the rest is burned.",
        ),
    ] = PPM,
    winner: WinnerOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Accept goods bought at auction, and pay all or part of their price.

    If you do not answer by the deadline, the full price is paid.

    \b
    Example:
      econode auction accept 3f9a
    """
    with open_client(home, committee) as client:
        award = client.auctions.accept(auction, winner, paid_ppm)
    pairs = [("accepted", ", ".join(award.lots)), ("paid", award.paid), ("of", award.price)]
    show(award, json, lambda: render_pairs(pairs))
