"""Publishes this buyer's ratings of sellers in its own log, and finds those who publish theirs."""

from heapq import nlargest

from crdt import directory
from crdt.items import Data
from crdt.replica import ReplicaFull
from node.network.replication.outbox import OutboxFull
from node.network.replication.peer_logs import LogClosed
from node.place import NodeContext

RATERS_MAX = 128
"""The most buyers whose ratings are read: those with the most credits."""
_UNPUBLISHED = "this node's ratings of sellers are not published"


def list_raters(node: NodeContext, address: directory.DataAddress) -> dict[bytes, int]:
    """The credits of each account in good standing that publishes at `address`, and this node's."""
    state, published = node.main.chain.state, node.logs.directory

    def is_rater(account: bytes) -> bool:
        if published.get_data(account, *address) is None or published.is_frozen(account):
            return False
        return not state.is_banned(account)

    def count_credits(account: bytes) -> int:
        return state.stake.get(account, "free") + state.stake.get(account, "bonded")

    raters = nlargest(RATERS_MAX, filter(is_rater, published.get_authors()), key=count_credits)
    return {rater: count_credits(rater) for rater in (*raters, node.key.public)}


async def publish_ratings(node: NodeContext, address: directory.DataAddress, value: bytes) -> str:
    """Write `value` to this node's log. Returns a warning for the owner if that fails."""
    if not node.logs.directory.has_room(node.key.public, address, len(value)):
        return f"{_UNPUBLISHED}: its data is full; see `econode data --help`"
    try:
        await node.logs.write(Data(*address, value))
    except (LogClosed, OutboxFull, ReplicaFull) as error:
        return f"{_UNPUBLISHED}: {error}"
    return ""
