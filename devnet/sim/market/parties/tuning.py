"""Honest behaviour around coordination variables (shared settings) in the simulated market.

A sponsor pays for a variable, a holder sets it for a term, and members report how well it worked.

The right to hold each term is auctioned. The holder is rewarded from the sponsor's pool if the
reports show that the variable's objective was met. `scale` is a factor on all prices of a market.
"""

import hashlib
from typing import TYPE_CHECKING

import msgspec

from crdt.facts.market import VariableTerms
from protocols.auction.commit_reveal import compute_report_commitment
from protocols.genesis import PPM
from protocols.ledger.market_model import Variable
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.operations.variables import (
    CommitReport,
    OpenVariable,
    RevealReport,
    SetVariable,
)

if TYPE_CHECKING:
    from devnet.sim.market.parties.party import MarketParty
    from devnet.sim.market.world import MarketWorld

POOL = 4_000
"""The credits in a variable's reward pool, before multiplying by `scale`."""
REWARD_PPM = 250_000
DEPOSIT = 500
CAP = 1_500
RESERVE = 10
REPORT_FEE = 10
HIGH = 16
"""A variable's highest value. In each term, one value is the right one."""
RIGHT_PPM, WRONG_PPM, NOISE_PPM = 900_000, 100_000, 10_000
"""The share of the objective that is reached with the right value, and with any other; and the
largest error in an honest member's measurement of that share.
"""
MET_PPM = 300_000
TERM_MS, BID_MS = 20_000, 4_000
"""The durations of a term and of bidding. A term outlasts two view changes, or a primary could keep
its holder from setting the value."""


class Tuning(msgspec.Struct, frozen=True):
    """A plan to open a variable: `sponsor` opens it at `at_ms`, for `rounds` terms. Each term whose
    objective is met is worth twice its highest reward to the sponsor.
    """

    sponsor: str
    at_ms: int
    number: int
    rounds: int


def make_terms(tuning: Tuning, scale: int) -> VariableTerms:
    return VariableTerms(
        name=f"variable{tuning.number}",
        high=HIGH,
        initial=0,
        pool=POOL * scale,
        rounds=tuning.rounds,
        term_ms=TERM_MS,
        bid_ms=BID_MS,
        reveal_ms=BID_MS,
        reserve=RESERVE * scale,
        cap=CAP * scale,
        deposit=DEPOSIT * scale,
        changes_max=1,
        reward_ppm=REWARD_PPM,
        objective_min_ppm=MET_PPM,
        report_fee=REPORT_FEE * scale,
    )


def find_right_value(variable: bytes, round_: int) -> int:
    return hashlib.sha256(b"right value" + variable + bytes([round_])).digest()[0] % HIGH + 1


def compute_objective(variable: bytes, round_: int, value: int) -> int:
    """The share of the variable's objective that `value` reaches in this term, in ppm."""
    if value == find_right_value(variable, round_):
        return RIGHT_PPM
    return WRONG_PPM


def measure(party: MarketParty, variable: Variable) -> int:
    """An honest member's report: how far the objective is reached, with a little noise."""
    seen = hashlib.sha256(party.secret + variable.id + bytes([variable.round])).digest()
    noise = int.from_bytes(seen[:4]) % (2 * NOISE_PPM + 1) - NOISE_PPM
    return compute_objective(variable.id, variable.round, variable.value) + noise


def compute_search_cost(party: MarketParty, variable: bytes) -> int:
    """The party's cost of finding the variable's right value: 100 to 300, times the scale."""
    dice = hashlib.sha256(party.key + variable).digest()
    return party.scale * 100 + int.from_bytes(dice[:4]) % (200 * party.scale)


def appraise_right(party: MarketParty, variable: Variable) -> int:
    """The value to the party of the right to set a variable: the least that an honest holder earns.

    It is 0 for a member. A holder may not report on its own term, so too few members might be left
    to measure it.
    """
    if party.world.state.committee.is_member(party.key):
        return 0
    reward = variable.pool * variable.terms.reward_ppm // PPM
    return reward * (RIGHT_PPM - NOISE_PPM) // PPM - compute_search_cost(party, variable.id)


def open_variables(party: MarketParty, world: MarketWorld) -> list[AnyBody]:
    """The operations that open the party's variables whose time has come."""
    bodies: list[AnyBody] = []
    while party.tunings and party.tunings[0].at_ms + world.start_ms <= world.now_ms:
        bodies.append(OpenVariable(make_terms(party.tunings.pop(0), party.scale)))
    return bodies


def plan_terms(party: MarketParty, world: MarketWorld) -> list[AnyBody]:
    """The party's due operations: setting values as a holder, and reporting as a member."""
    said = {
        (type(op.body).__name__, op.body.variable)
        for op in party.pending
        if isinstance(op.body, SetVariable | CommitReport | RevealReport)
    }
    bodies: list[AnyBody] = []
    for variable in world.state.variables():
        body = _plan_one(party, world, variable)
        if body is not None and (type(body).__name__, variable.id) not in said:
            bodies.append(body)
    return bodies


def _plan_one(
    party: MarketParty, world: MarketWorld, variable: Variable
) -> SetVariable | CommitReport | RevealReport | None:
    here = (variable.id, variable.round)
    mine = next((each for each in variable.reports if each.member == party.key), None)
    match variable.stage:
        case "term" if variable.holder == party.key and not variable.changes:
            value = party.tune(world, variable)
            return None if value is None else SetVariable(*here, value)
        case "report" if mine is None and party.key != variable.holder:
            if world.state.committee.is_member(party.key):
                return CommitReport(*here, _compute_seal(party, world, variable))
        case "report_reveal" if mine is not None and mine.objective_ppm is None:
            return RevealReport(
                *here, party.report(world, variable), _compute_salt(party, variable)
            )
    return None


def _compute_salt(party: MarketParty, variable: Variable) -> bytes:
    return hashlib.sha256(party.secret + variable.id + bytes([variable.round])).digest()


def _compute_seal(party: MarketParty, world: MarketWorld, variable: Variable) -> bytes:
    committee = world.committee
    return compute_report_commitment(
        committee.network,
        committee.id,
        variable.id,
        variable.round,
        party.key,
        party.report(world, variable),
        _compute_salt(party, variable),
    )
