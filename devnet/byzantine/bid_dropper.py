"""A dishonest node that, as the primary, leaves one other member's bids out of its batches.

An account's operations are executed in the order of their nonces. So everything that the victim
sends after its first bid is left out, too.
"""

import os
from collections.abc import Callable

from devnet.roles import VICTIM
from identity.keys import parse_peer_id
from node.cli import main
from protocols.ledger.operations.operation import CommitBids
from protocols.pbft.pool import RequestPool, VerifiedOperation

Take = Callable[[RequestPool, bytes], VerifiedOperation | None]


def drop_bids(honest: Take, victim: bytes) -> Take:
    """Wrap `RequestPool._get_next`, which picks an account's next request, to skip the victim's
    bids."""

    def get_next(pool: RequestPool, account: bytes) -> VerifiedOperation | None:
        request = honest(pool, account)
        if account == victim and request and isinstance(request.operation.body, CommitBids):
            return None
        return request

    return get_next


if __name__ == "__main__":
    replaced = drop_bids(RequestPool._get_next, parse_peer_id(os.environ[VICTIM]))
    setattr(RequestPool, "_get_next", replaced)  # noqa: B010 - replaced on purpose
    main()
