"""Decides which accounts may sell direct work, which goes to a seller without a task."""

from node.place import Place
from node.services.trading import describe_trading


def is_committee_unavailable(place: Place) -> bool:
    """Whether this node cannot expect the committee to record offers and bonds now."""
    trading = describe_trading(place)
    return not trading.works and trading.code != "no-credits"


def may_sell_directly(place: Place, account: bytes) -> bool:
    """Whether the account is neither banned nor lost, and is bonded or one of the owner's machines.

    Nobody can bond while the committee is away. Holding the credits for a bond is enough then,
    since they cannot move to another key either.
    """
    state = place.chain.state
    if state.is_banned(account) or account in place.node.lost_machines:
        return False
    bond_shortfall = state.parameters.bond_min - state.get_standing_bond(account)
    if bond_shortfall <= 0 or account in place.node.own_machines:
        return True
    return state.stake.get(account, "free") >= bond_shortfall and is_committee_unavailable(place)
