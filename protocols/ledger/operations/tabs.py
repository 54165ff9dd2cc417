"""Operations on tabs: payment channels, each a buyer's escrow for direct calls to one seller."""

from typing import Annotated

import msgspec

from identity.schema import U63, Key, Positive
from protocols.ledger.operations.body import Body

STATEMENT_BYTES_MAX = 510
_Statement = Annotated[bytes, msgspec.Meta(max_length=STATEMENT_BYTES_MAX)]


class FundTab(Body, frozen=True, tag="fund_tab"):
    """As a buyer, add credits to the tab with a seller, and restart the tab's term."""

    seller: Key
    amount: Positive


class ClaimTab(Body, frozen=True, tag="claim_tab"):
    """As a seller, collect the part of the buyer's signed running total that is not yet paid."""

    buyer: Key
    total: _Statement


class CloseTab(Body, frozen=True, tag="close_tab"):
    """As a seller, close a tab whose term has ended, with a last claim if `total` is given."""

    buyer: Key
    tab: U63
    total: _Statement | None
