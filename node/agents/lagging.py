"""Says which operations a node still submits while it lags behind its committee's log.

Bids, results and scores are first submitted as hashes (commitments), and revealed later. A lagging
node makes no new commitments. But it still reveals its earlier ones, because a missed reveal is
fined, and in a busy network a slow node is a batch or two behind for seconds on end.
"""

from node.place import Place
from protocols.ledger.operations.auctions import RevealAuctionBid
from protocols.ledger.operations.operation import RevealBids, RevealWork
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.tasks import RevealScores
from protocols.ledger.operations.votes import OpenAnswers

REVEALS = (
    RevealBids,
    RevealWork,
    RevealScores,
    RevealAuctionBid,
    OpenSamples,
    OpenRechecks,
    OpenAnswers,
)
_LAG_MS_MAX = 5_000


def is_close_behind(place: Place) -> bool:
    """Whether the node lags so little that its reveals may still arrive in time."""
    return place.estimate_agreed_ms() - place.chain.get_time_ms() <= _LAG_MS_MAX
