"""Finds in the ledger the chain of accounts that invited an account into the network.

The ledger does not record invitations as such. The inviter pays a temporary account, which pays the
newcomer, so the chain of each account's first payer leads through all its inviters. A cheater that
skips invitations and pays its new key directly is found in the same way.
"""

from typing import NamedTuple

from crdt.facts import COMMON, load_own_fact
from node.ledger.reader import LedgerReader

CHAIN_MAX = 64
"""The longest chain of first payers that is followed. Each invitation adds two payers."""
FIRST_FACTS_MAX = 16
"""How many of an account's oldest facts (ledger events) are searched for its first payment."""


class Inviters(NamedTuple):
    """The chain of an account's inviters: its first payer, that payer's first payer, and so on.

    `is_truncated` means that the chain goes on beyond `CHAIN_MAX`, so any account may be in the
    rest.
    """

    accounts: tuple[bytes, ...] = ()
    is_truncated: bool = False


async def trace_inviters(
    ledger: LedgerReader, committee: bytes, account: bytes, me: bytes, *, only_gifts: bool = False
) -> Inviters:
    """Follow first payers from `account` back to a founder of the network.

    The chain stops before this node's account `me`. Otherwise the accounts that this node invited
    would be suspected whenever this node's own inviter cheats. With `only_gifts`, payments for work
    are ignored: in a pruned ledger, one may look like an old account's first income. Raises
    LedgerError.
    """
    chain = [account]
    while len(chain) <= CHAIN_MAX:
        payer = await _find_first_payer(ledger, committee, chain[-1], only_gifts)
        if payer is None or payer == me or payer in chain:
            return Inviters(tuple(chain[1:]))
        chain.append(payer)
    return Inviters(tuple(chain[1:]), is_truncated=True)


async def _find_first_payer(
    ledger: LedgerReader, committee: bytes, account: bytes, only_gifts: bool
) -> bytes | None:
    """The account that first paid `account`; None for a founder, or if the ledger does not say."""
    for row in await ledger.read_facts(committee, account=account, count_max=FIRST_FACTS_MAX):
        for move in load_own_fact(row.data).moves:
            if only_gifts and move.source_bucket == "escrow":
                continue
            if move.target == account and move.source != account:
                is_account = move.source != COMMON and move.source_bucket != "transit"
                return move.source if is_account else None
    return None
