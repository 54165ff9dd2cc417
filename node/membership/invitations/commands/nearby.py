"""econode join without an invitation: lists the networks found nearby, and how to join them."""

from collections import Counter

import trio

from node.commands.common import hint, render_table, shorten, show
from node.network.nearby.search import find_nodes
from node.problem import Problem


def list_networks(as_json: bool) -> None:
    """Search the local network, and print the networks found. Raises Problem if it cannot
    search."""
    hint("looking for networks on the local network", as_json)
    try:
        neighbours = trio.run(find_nodes)
    except OSError as error:
        raise Problem(
            "no-local-network",
            f"cannot search the local network: {error}",
            remedy="ask somebody who belongs to a network for an invitation, and give its line: "
            "econode join LINE",
        ) from None
    counts = Counter((neighbour.name, neighbour.network.hex()) for neighbour in neighbours.values())
    networks = [
        {"name": name, "network_id": id_, "nodes": nodes}
        for (name, id_), nodes in counts.most_common()
    ]
    rows = [(name, shorten(id_), nodes) for (name, id_), nodes in counts.most_common()]
    lines = render_table(("network", "id", "nodes"), rows) if rows else ["no networks found"]
    show({"networks": networks}, as_json, lambda: lines)
    hint(
        "to join one, ask a participant to run `econode invite`, then run `econode join LINE` here",
        as_json,
    )
    hint("to start a network of your own: econode up", as_json)
