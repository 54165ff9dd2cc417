"""The table of rules by which `econode ask` chooses how a task is checked and by how many.

The first row that fits a request decides.
"""

from typing import Annotated, Literal, get_args

import msgspec

from crdt.facts.tasks import Mechanism, Verification
from crdt.facts.votes import SEATS_MAX, SEATS_MIN

Stakes = Literal["low", "normal", "high"]
"""How much harm a wrong result does."""
STAKES: tuple[Stakes, ...] = get_args(Stakes)
AGENTS_DEFAULT = 3
_Agents = Annotated[int, msgspec.Meta(ge=1, le=SEATS_MAX)]


class AskRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One row; docs/extras/ask.md explains the columns. Raises ValueError for columns that
    contradict each other."""

    name: Annotated[str, msgspec.Meta(pattern=r"\A\w[\w -]{0,39}\Z")]
    mode: Verification
    capability: Annotated[str, msgspec.Meta(min_length=1, max_length=64)] = "*"
    stakes: Annotated[tuple[Stakes, ...], msgspec.Meta(min_length=1)] = STAKES
    bad_percent_max: Annotated[int, msgspec.Meta(ge=0, le=100)] | None = None
    agents_min: _Agents | None = None
    agents: _Agents | None = None
    agents_max: _Agents | None = None
    auction: Mechanism | None = None
    committee: Literal["cheapest", "largest"] = "cheapest"
    offer_percent: Annotated[int, msgspec.Meta(ge=100, le=1_000_000)] = 200

    def __post_init__(self) -> None:
        if self.mode not in ("votes", "judged") and (self.agents or self.agents_min):
            raise ValueError("agents and agents_min are for the modes votes and judged")
        if self.mode != "votes" and self.agents_max:
            raise ValueError("agents_max is for the mode votes")
        if self.mode == "votes" and self.auction:
            raise ValueError("agents that vote are drawn: there is no auction")
        least, first, most = self._get_agents()
        if self.mode == "votes" and min(least, first) < SEATS_MIN:
            raise ValueError(f"at least {SEATS_MIN} agents vote")
        if not least <= first <= most:
            raise ValueError(f"agents, here {first}, must lie between agents_min and agents_max")

    def list_sizes(self) -> list[tuple[int, int]]:
        """The numbers of voters or judges to try, each as (asked at first, asked at most). The list
        starts with this rule's own numbers, and descends. Even numbers can tie, so they appear only
        if the rule names them.
        """
        if self.mode not in ("votes", "judged"):
            return [(0, 0)]
        least, first, most = self._get_agents()
        counts = range(most, least - 1, -1)
        return [(min(first, n), n) for n in counts if n % 2 or n in (least, first, most)]

    def _get_agents(self) -> tuple[int, int, int]:
        first = self.agents or AGENTS_DEFAULT
        least = self.agents_min or (SEATS_MIN if self.mode == "votes" else 1)
        return least, first, self.agents_max or first


_HIGH: tuple[Stakes, ...] = ("high",)
_NOT_HIGH: tuple[Stakes, ...] = ("low", "normal")
RULES = (
    AskRule("safest rerun", "exact", stakes=_HIGH, bad_percent_max=30, committee="largest"),
    AskRule("rerun", "exact", bad_percent_max=30),
    AskRule("large panel", "judged", stakes=_HIGH, bad_percent_max=50, agents_min=5, agents=9),
    AskRule("small panel", "judged", stakes=("low",), bad_percent_max=50, agents=5),
    AskRule("panel", "judged", bad_percent_max=50, agents_min=3, agents=7),
    AskRule("large vote", "votes", stakes=_HIGH, agents=5, agents_max=7, committee="largest"),
    AskRule("vote", "votes", agents=3, agents_max=5),
    AskRule("panel anyway", "judged", agents=3),
    AskRule("rerun anyway", "exact"),
    AskRule("unchecked", "accepted", stakes=_NOT_HIGH),
)
"""The default table, for owners that have none of their own."""
