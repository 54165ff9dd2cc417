"""What the ledger files a fact under: the accounts that it names, and what it is about."""

import re

import msgspec
import pytest

from crdt.accounts import list_accounts, list_naming
from crdt.auctions import get_auction, get_subject
from crdt.facts import (
    COMMON,
    AuctionEnded,
    MarketHalted,
    Progressed,
    SolutionAwaited,
    SolutionSubmitted,
)
from crdt.facts.solutions import ChosenBundle
from crdt.moves import Fact, Move
from crdt.tasks import get_task
from identity.schema import Key
from node.schemas.facts import PEER_FIELDS
from tests.crdt.samples import KINDS, make_facts

FIRST_KINDS = re.findall(
    r"\w+",
    """minted charged rejected paid bonded unbonding_began unbonded offered paused task_opened
    auction_opened bid_committed bids_closed bid_revealed awarded unsold work_committed work_failed
    verifiers_drawn work_closed work_revealed accepted undecided settled task_ended slashed
    member_joined member_left epoch_began snapshot committee_proposed committee_consented
    committee_formed committee_lapsed founded exported imported border_renewed border_frozen
    auction_began auction_bid_committed auction_bids_closed auction_bid_revealed bid_placed
    solution_awaited solution_submitted auction_ended auction_cancelled delivered delivery_ended
    price_posted market_halted market_reopened variable_opened term_began variable_set reports_asked
    report_committed reports_closed report_revealed term_ended variable_closed pool_opened
    pool_split progressed delivery_began output_held score_revealed judged work_answered
    agreement_cancelled semantics_announced upgrade_consented""",
)
"""Kinds that stand in ledgers whose rows were written by the names of fields."""
OLD_KINDS = [kind for kind in KINDS if kind.__struct_config__.tag in FIRST_KINDS]
ONE = (
    *("account", "to", "agent", "requester", "bidder", "winner", "party", "executor"),
    *("offender", "opener"),
)
SEVERAL = ["bidders", "verifiers", "holders", "members", "winners", "agreeing"]
SUBJECTS = ("task", "auction", "variable", "capability", "poll")


def list_by_names(fact):
    """The accounts that the first ledgers filed a fact under."""
    found = {key for field in ONE if isinstance(key := getattr(fact, field, None), bytes)}
    for field in SEVERAL:
        named = getattr(fact, field, ())
        found.update(each.bidder if isinstance(each, ChosenBundle) else each for each in named)
    if isinstance(fact, AuctionEnded):
        found.update(award.winner for award in fact.awards)
    for move in fact.moves:
        found.update((move.source, move.target))
    return sorted(found - {COMMON})


@pytest.mark.parametrize("kind", OLD_KINDS, ids=lambda kind: kind.__name__)
def test_rows_stay_what_they_are_in_old_ledgers(kind):
    move = Move(b"a" * 32, "free", COMMON, "treasury", 1)
    for fact in make_facts(kind):
        for each in (fact, msgspec.structs.replace(fact, moves=(move,))):
            assert list_accounts(each) == list_by_names(each)
        found = [getattr(fact, name, None) for name in SUBJECTS]
        assert get_subject(fact) == next((id_ for id_ in found if id_ is not None), None)
        assert (get_task(fact), get_auction(fact)) == tuple(found[:2])


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_a_fact_says_what_it_is_about(kind):
    """A kind with one of these fields takes the base from `crdt/subjects.py`."""
    about = next((name for name in SUBJECTS if name in kind.__struct_fields__), None)
    assert kind.topic == about


def list_structs(kind, found):
    found.add(kind)
    for field in list_naming(kind, mentioned=True):
        for part in _list_parts(msgspec.structs.fields(kind), field):
            if part not in found:
                list_structs(part, found)
    return found


def _list_parts(fields, name):
    pending = [next(field.type for field in fields if field.name == name)]
    while pending:
        hint = pending.pop()
        if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
            yield hint
        pending += getattr(hint, "__args__", ())


def test_what_people_read_as_peers_are_the_fields_that_hold_accounts():
    structs = set()
    for kind in KINDS:
        list_structs(kind, structs)
    holding = set()
    for struct in structs:
        fields = msgspec.structs.fields(struct)
        for name in list_naming(struct, mentioned=True):
            if not list(_list_parts(fields, name)):
                holding.add(name)
        digests = {field.name for field in fields if "bytes" in str(field.type)} - holding
        assert not digests & PEER_FIELDS, struct
    assert holding == PEER_FIELDS


def test_a_new_kind_is_filed_under_whom_it_names():
    class Sponsored(Fact, frozen=True, tag="sponsored"):
        sponsor: Key
        friends: tuple[Key, ...]
        awards: int

    fact = Sponsored(sponsor=b"s" * 32, friends=(b"f" * 32, COMMON), awards=3)
    assert list_accounts(fact) == [b"f" * 32, b"s" * 32]


def test_who_wins_a_bundle_is_an_account():
    chosen = (ChosenBundle(b"b" * 32, b"\0"), ChosenBundle(b"a" * 32, b"\1"))
    awaited = SolutionAwaited(auction=bytes(32), winners=chosen, gap_ppm=1, deadline_ms=1)
    assert list_accounts(awaited) == [b"a" * 32, b"b" * 32]
    submitted = SolutionSubmitted(
        auction=bytes(32), account=b"c" * 32, winners=chosen, improved=True
    )
    assert list_accounts(submitted) == [b"a" * 32, b"b" * 32, b"c" * 32]


def test_a_halt_counts_awards_and_names_nobody():
    halted = MarketHalted(
        capability=bytes(32), price=9, total=40, awards=2, since_ms=1, deadline_ms=2
    )
    assert list_accounts(halted) == []


def test_a_key_that_is_left_out_names_nobody():
    fields = {"task": bytes(32), "round": 1, "progress_ppm": 0, "deadline_ms": 1}
    assert list_accounts(Progressed(**fields)) == []
    assert list_accounts(Progressed(**fields, party=b"\1" * 32)) == [b"\1" * 32]
