"""Leaves a waiting detached command with the user's node, so that it can move to another seller."""

from collections.abc import Callable

from econode.exec import routes, transfer
from econode.exec.display import format_bytes
from econode.exec.launch import Launch
from econode.exec.link import Seller
from econode.exec.pack.environment import SNAPSHOT_BYTES_MAX
from econode.formats.commands import messages
from econode.formats.commands.manifest import count_bytes
from econode.formats.commands.messages import Order
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from econode.schemas.starts import Spare, StartPlan


def leave_spares(
    launch: Launch, winner: str, order: Order, make_order: Callable[[Seller, bytes, bytes], Order]
) -> None:
    """Say whether the command can move, if there is another partner. Raises Problem or OSError."""
    packer = launch.packer
    is_confirmed = launch.options.is_confirmed
    rivals = [
        x for x in launch.auction.bids if x.peer != winner and packer.may_join(x.peer, is_confirmed)
    ]
    if not rivals:
        return
    if obstacle := _find_obstacle(launch, winner, order):
        launch.display.print_status(f"it stays in that queue, since {obstacle}")
        return
    usable = [bid for bid in rivals if _admit(launch, bid, winner)]
    if not usable:
        return
    shipment = packer.shipment
    spares = []
    for bid in (*usable, *(x for x in launch.auction.bids if x.peer == winner)):
        seller = launch.checker.make_seller(bid)
        depot = seller.to_depot()
        included = packer.upload_surroundings(seller, depot)
        manifest = transfer.upload(depot, shipment.entries.values(), shipment.open_chunks, None)
        encoded = messages.encode(make_order(seller, manifest, included))
        spares.append(Spare(bid.peer, encoded, launch.options.cores, launch.options.memory_bytes))
    packer.note_recipients(usable)
    launch.link.call(routes.PLAN_START, StartPlan(spares=tuple(spares)), prefix=launch.link.job)
    names = ", ".join(launch.checker.make_seller(bid).name for bid in usable)
    launch.display.print_status(f"while your node is on, it moves to {names} if that is free first")


def _find_obstacle(launch: Launch, winner: str, order: Order) -> str | None:
    shipment = launch.packer.shipment
    if not launch.checker.get_abilities(winner).names_grants:
        return "that partner has an older release"
    if launch.checker.terms[winner].has_folders:
        return "it may need a folder that this partner grants"
    if order.has_input:
        return "only this partner has its standard input"
    if order.system is not None:
        return "only this partner has all of your system or image"
    entries = [*shipment.entries.values(), *shipment.scan.list_included()]
    entries += launch.packer.environments[winner].entries.values()
    if count_bytes(b"".join(entry.recipe for entry in entries)) > SNAPSHOT_BYTES_MAX:
        return f"your node keeps at most {format_bytes(SNAPSHOT_BYTES_MAX)} of a waiting job"
    return None


def _admit(launch: Launch, bid: CommandBid, winner: str) -> bool:
    """Whether a seller can run the command, with all that the winner would give it."""
    checker = launch.checker
    try:
        checker.check(bid, launch.options.argv[0])
    except Problem:  # the auction would have passed over it, too
        return False
    here, there = checker.terms[winner], checker.terms[bid.peer]
    lacks_gpu = here.gpus and not there.gpus and launch.options.gpus != 0
    if lacks_gpu or (here.has_network and not there.has_network):
        return False
    if not checker.get_abilities(bid.peer).has_queue or bid.peer in checker.system.uses:
        return False
    launch.packer.admit(bid)
    return True
