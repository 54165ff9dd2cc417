"""Buys a single command's run, and says where it runs, at which price, and why there."""

import os

import msgspec

from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.folders.baseline import note_attendant, note_mcp_job
from econode.exec.formats.messages import Order
from econode.exec.link import NodeLink
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.auction import RankedBids
from econode.exec.place.candidates import Candidate
from econode.exec.run import standard_input
from econode.exec.run.orders import borrows_cores, count_cores_to_buy
from econode.exec.run.project_site import order_payload
from econode.exec.run.remote_command import RemoteCommand
from econode.exec.run.upload import UploadedPayload
from econode.machine.machine_size import count_cores
from econode.schemas.commands import CommandBid
from econode.text.quantities import format_count
from econode.text.wording import Text, flag, join

_CLEARLY_BIGGER = 2


class CommandPurchase(msgspec.Struct, frozen=True):
    payload: SellerPayload
    order: Order
    command: RemoteCommand


def buy(options: Options, link: NodeLink, sent: UploadedPayload, follows: bool) -> CommandPurchase:
    """The baseline is saved first, so `econode job fetch` works even if this process is killed."""
    shipment, candidate = sent.payload.shipment, sent.payload.candidate
    has_input = not options.has_terminal and standard_input.has_input(options, link.display)
    order = order_upload(options, link, sent, has_input, follows)
    shipment.baseline.save(shipment.project.history, link.short_id)
    if not options.is_detached:
        note_attendant(shipment.project.history, link.short_id)
    if options.interface is Interface.MCP:
        note_mcp_job(shipment.project.history, link.short_id)
    if order.idle_s:
        from econode.exec.folders.workspace_files import note_workspace

        note_workspace(shipment, link.short_id)
    command = RemoteCommand(candidate.seller)
    command.buy(order, count_cores_to_buy(options, candidate.bid), options)
    link.display.forward_signals(command.send_signal)
    if not (options.is_detached or order.idle_s):
        link.display.announce_attended(link.job)
    return CommandPurchase(sent.payload, order, command)


def order_upload(
    options: Options,
    link: NodeLink,
    sent: UploadedPayload,
    has_input: bool = False,
    follows: bool = False,
) -> Order:
    """The order of a single command, with this process's streams."""
    terminals = [] if options.is_detached else link.display.terminals
    variables = {}
    columns = rows = 0
    if terminals:
        variables["TERM"] = "dumb" if os.environ.get("TERM") == "dumb" else "xterm-256color"
        columns, rows = os.get_terminal_size(terminals[0])
    if options.has_terminal:
        from econode.exec.run.terminal import read_size

        rows, columns = read_size() or (0, 0)
        variables["PROMPT_TOOLKIT_NO_CPR"] = "1"  # nobody answers where the cursor is
    return order_payload(
        options,
        sent.payload,
        options.argv,
        variables,
        manifests=(sent.manifest,),
        included=sent.included,
        follows=follows,
        has_input=has_input,
        terminals=tuple(terminals),
        is_merged=not options.is_detached and os.path.sameopenfile(1, 2),
        size=(min(rows, 1_000), min(columns, 1_000)),
    )


def announce_award(
    options: Options, link: NodeLink, ranking: RankedBids, winner: Candidate, starts_later: bool
) -> None:
    bid, name = winner.bid, winner.seller.name
    cores = count_cores_to_buy(options, bid)
    where = f"will run at {name}, which is busy," if bid.wait_s else f"runs at {name}"
    where = f"will run at {name}" if starts_later else where
    terms = _describe_terms(bid, cores, borrows_cores(options), starts_later)
    parts = [f"job {link.short_id} {where} " + terms, ranking.explain_win(bid)]
    is_intended = options.on is not None or winner.terms.gpus
    if not is_intended and (own_cores := count_cores()) >= _CLEARLY_BIGGER * bid.cores:
        parts.append(f"this machine has {own_cores} cores, and may be quicker than {name}")
    link.display.print_status(join("; ", [*parts, winner.describe_limits(options)]))


def _describe_terms(bid: CommandBid, cores: int, borrows: bool, starts_later: bool = False) -> Text:
    rate = bid.rate
    size: Text = format_count(cores, "core")
    price = f"{3_600 * rate * cores:,.0f} credits an hour"
    if borrows and cores > 1:
        size = _describe_borrowing(bid, starts_later)
        price = f"{3_600 * rate:,.0f} credits an hour for each busy one"
    return "on " + size + f", for {price if rate else 'free'}"


def _describe_borrowing(bid: CommandBid, starts_later: bool) -> Text:
    """A command starts on the cores that other work leaves, whether that gave a number or not."""
    if starts_later or bid.wait_s or not bid.free_cores:
        return f"those of its {bid.cores} cores that are then free"
    size = "1 core" if bid.free_cores == 1 else f"up to {bid.free_cores} cores"
    if bid.free_cores < bid.cores:
        waiting = flag("--cores", bid.cores) + " waits for all"
        return f"{size} (other work is using the rest; " + waiting + ")"
    return size
