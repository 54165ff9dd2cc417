"""Operations on the escrow from which calls are paid."""

from typing import Annotated

import msgspec

from identity.schema import U63, Key, Positive
from protocols.economy.operations.body import Body

STATEMENT_BYTES_MAX = 510
_Statement = Annotated[bytes, msgspec.Meta(max_length=STATEMENT_BYTES_MAX)]


class FundTab(Body, frozen=True, tag="fund_tab"):
    """As a buyer, add cover to the tab at a seller, and begin its term again."""

    seller: Key
    amount: Positive


class ClaimTab(Body, frozen=True, tag="claim_tab"):
    """As a seller, take what the buyer's signed total adds to earlier claims."""

    buyer: Key
    total: _Statement


class CloseTab(Body, frozen=True, tag="close_tab"):
    """As a seller, end a lapsed tab, with a last claim if there is a total."""

    buyer: Key
    tab: U63
    total: _Statement | None
