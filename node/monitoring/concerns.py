"""Lists the troubles in a node's status, for `econode status` and the dashboard alike."""

from collections.abc import Sequence

from node.home.addresses import describe_reach, is_public, render_host_port
from node.schemas.status import Status, StatusConcern


def list_concerns(status: Status) -> tuple[StatusConcern, ...]:
    """Each trouble once, the worst first. It needs no field that a node of 0.7.0 lacks."""
    concerns = []
    alarms = list(status.alarms)
    if (trading := status.trading) and not trading.works:
        concerns.append(StatusConcern("stopped", trading.reason, trading.remedy))
        alarms = [text for text in alarms if text != f"{trading.reason}; {trading.remedy}"]
    if status.frozen_borders:
        alarms.append(f"frozen: the bridge to {', '.join(status.frozen_borders)}")
    concerns += [StatusConcern("alarm", text) for text in alarms]
    concerns += [StatusConcern("warning", text) for text in status.warnings]
    return (*concerns, *_list_partner_concerns(status))


def _list_partner_concerns(status: Status) -> list[StatusConcern]:
    if (listing := status.partners) is None:
        return []
    if listing.count:
        # A list that is cut short has the online partners first.
        is_alone = listing.partners and not any(partner.online for partner in listing.partners)
        is_trading = status.trading and status.trading.works
        offline = StatusConcern("partners-offline", "no partner is online")
        return [offline] if is_alone and is_trading else []
    concerns = [StatusConcern("no-partner", "no partner yet", "`econode invite`")]
    if status.limited_address:
        text = f"partners will dial {status.limited_address}"
        remedy = "to give another address: `econode up --address HOST:PORT`"
        concerns.append(StatusConcern("address", text, remedy))
    return concerns


def describe_limited_address(addresses: Sequence[str]) -> str:
    """The first of a node's multiaddrs, and who reaches it; empty if any is on the internet."""
    if not addresses or any(map(is_public, addresses)):
        return ""
    return f"{render_host_port(addresses[0])}, {describe_reach(addresses[0])}"
