"""Says in words what each account has last published in its gossiped log."""

from heapq import nlargest

from crdt.direct_reputation import SUMMARY_ADDRESS
from identity.keys import compute_peer_id
from node.machine.clock import read_clock_ms
from node.monitoring.partners.schemas import GossipedLog
from node.place import NodeContext
from protocols.agents.price_list import ASKS, PRICES
from protocols.agents.ranking.reports import REPORTS_ADDRESS
from protocols.calls.listing import LISTING
from protocols.models.model_list import MODELS

LOGS_SHOWN_MAX = 32
_TOPICS = {
    SUMMARY_ADDRESS: "ratings of sellers",
    REPORTS_ADDRESS: "ratings of answers",
    LISTING: "offers",
    PRICES: "prices",
    ASKS: "asking prices",
    MODELS: "models",
}


def list_logs(node: NodeContext) -> tuple[GossipedLog, ...]:
    """The logs with the latest news, the newest first."""
    directory = node.logs.directory
    now_ms = read_clock_ms()

    def describe(author: bytes) -> GossipedLog:
        values = ((directory.get_data(author, *place), topic) for place, topic in _TOPICS.items())
        published = sorted(
            ((x.position, x.time_ms, topic) for x, topic in values if x), reverse=True
        )
        return GossipedLog(
            compute_peer_id(author),
            node.logs.replica.get_count(author),
            min(published[0][1], now_ms) if published else None,  # the author may claim any time
            tuple(topic for _, _, topic in published),
            directory.is_frozen(author),
        )

    logs = map(describe, directory.get_authors())
    return tuple(nlargest(LOGS_SHOWN_MAX, logs, key=lambda log: log.time_ms or 0))
