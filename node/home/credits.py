"""The default amounts of credits for the founders of a new network, and for invited nodes."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from protocols.genesis import Genesis

FOUNDER_FREE = 2_500_000
"""A founder's spendable credits: enough for 100,000 tasks at the default price, with their checks
and fees.
"""
FOUNDER_BOND = 250_000
INVITED_PART = 100
INVITED_MAX = FOUNDER_FREE // INVITED_PART
"""By default an invited node gets the deposit (bond) that a seller needs, plus 1/INVITED_PART of
the first founder's initial credits. That second amount is at most INVITED_MAX.
"""
POOL_FREE = 100_000_000
"""The founder's spendable credits in a network that `econode up` makes."""
POOL_INVITED = 5_000_000
"""An invitation's credits in such a network: 18 days of 32 cores at the default price."""
POOL_RETURN_PPM = 20_000
"""The share of its surplus that a seller in such a network returns each day. A steady buyer is then
short of 50 days' spending, which POOL_INVITED covers for a third of 32 cores."""
SPENDABLE = 500
"""The least that a usual invitation carries beyond a seller's deposit."""
GIVEN_PARTS = 3
"""By default an invitation carries at most 1/GIVEN_PARTS of the inviter's free credits."""


def has_pool_defaults(genesis: Genesis) -> bool:
    """Whether the POOL_ amounts apply. Networks that earlier releases made have a smaller supply,
    and their owners have not agreed to a return flow."""
    former = genesis.get_predecessor()
    supply = genesis.compute_supply() + (former.elsewhere if former else 0)
    return genesis.is_made_by_up() and supply >= POOL_FREE


def choose_return_ppm(genesis: Genesis) -> int:
    """The daily share of the return flow, unless the owner has set one."""
    return POOL_RETURN_PPM if has_pool_defaults(genesis) else 0


def limit_invitation(usual: int, free: int) -> int:
    """The credits of a default invitation from an account with `free` credits."""
    return max(1, min(usual, free // GIVEN_PARTS))


def choose_credits(genesis: Genesis) -> int:
    """An invitation's usual gift: POOL_INVITED in a new network of `econode up`, and elsewhere the
    minimum bond that a seller needs, plus credits to spend.

    The amount to spend is SPENDABLE. In networks founded with version 5 of the rules or later, it
    is a share of the founder's initial credits if that is more.
    """
    from protocols.ledger.named_rules import get_rules

    if has_pool_defaults(genesis):
        return POOL_INVITED
    is_new = get_rules(genesis.semantics or 0).check_fees
    share = min(genesis.members[0].free // INVITED_PART, INVITED_MAX) if is_new else 0
    return genesis.parameters.bond_min + max(SPENDABLE, share)
