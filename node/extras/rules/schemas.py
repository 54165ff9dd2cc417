"""API requests and responses about a committee's parameters and recurring payments."""

from typing import Annotated

import msgspec

from crdt.facts.amendments import CHANGES_MAX, PERIOD_MS_MAX, PERIOD_MS_MIN
from identity.schema import Amount, Name
from node.schemas.answer import Answer

_Period = Annotated[int, msgspec.Meta(ge=PERIOD_MS_MIN, le=PERIOD_MS_MAX)]
_Share = Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]
_Values = Annotated[dict[Name, Amount], msgspec.Meta(max_length=CHANGES_MAX)]


class AllowanceOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A recurring payment to a PeerId: `share_ppm` of the payer's free credits beyond `keep`, and
    at most `amount`. An amount of 0 ends it."""

    to: Name
    amount: Amount
    every_ms: _Period = 86_400_000
    keep: Amount = 0
    share_ppm: _Share = 1_000_000


class RulesChange(Answer, frozen=True, forbid_unknown_fields=True):
    """New values for parameters, by name, and allowances that the treasury shall pay."""

    values: _Values = msgspec.field(default_factory=dict)
    allowances: Annotated[tuple[AllowanceOrder, ...], msgspec.Meta(max_length=CHANGES_MAX)] = ()


class AllowanceChange(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to begin, change or end a recurring payment, with the terms of `AllowanceOrder`.

    Omitted terms keep their values. A new allowance pays daily, keeps 0 and has a share of 100%.
    """

    to: Name
    amount: Amount
    every_ms: _Period | None = None
    keep: Amount | None = None
    share_ppm: _Share | None = None


class RulesOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to propose new values for parameters, and changes of the treasury's allowances."""

    values: _Values = msgspec.field(default_factory=dict)
    allowances: Annotated[tuple[AllowanceChange, ...], msgspec.Meta(max_length=CHANGES_MAX)] = ()


class RulesConsent(Answer, frozen=True, forbid_unknown_fields=True):
    """A member's consent to a proposed change of the rules; False withdraws it."""

    consents: bool = True


class RulesProposal(Answer, frozen=True):
    """A change of the rules, with the members who consent. It needs `needed` of them."""

    id: str
    change: RulesChange
    members: tuple[str, ...]
    needed: int
    in_force: bool = False


class RulesParameter(Answer, frozen=True):
    """A parameter that members may change, with its value now and in the genesis."""

    name: str
    value: int
    genesis: int
    least: int
    most: int


class Allowance(Answer, frozen=True):
    """A recurring payment, and when it is next due. Without a `payer` the treasury pays it."""

    payer: str | None
    terms: AllowanceOrder
    due_ms: int


class Rules(Answer, frozen=True):
    """A committee's changeable parameters, the open proposals, the treasury's credits, and the
    allowances of the treasury and of this node. A light node knows only its own allowances, and no
    proposals."""

    parameters: tuple[RulesParameter, ...]
    proposals: tuple[RulesProposal, ...]
    treasury: int
    allowances: tuple[Allowance, ...]
