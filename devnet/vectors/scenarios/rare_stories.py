"""Test scenarios for rarely used ledger operations, which the other scenarios never execute.

Each function (a story) plays one scenario in a `VectorVillage`, a simulated committee with the
members m1 to m4 and the accounts Alice and Bob, and returns the village with its executed batches.
`operation_steps.py` turns the batches into the `step-*` test vectors, so that every type of
operation has one.

A lot is an item in an auction. A formed committee is a second committee that the village has
created, and the border is the bridge that carries credits between the two.
"""

from collections.abc import Callable

from msgspec.structs import replace

from crdt import log
from crdt.facts import OfferedCapability
from crdt.facts.auctions import BundleBid
from crdt.facts.market import VariableTerms
from crdt.facts.solutions import ChosenBundle
from crdt.facts.tasks import TaskTerms
from crdt.facts.votes import AnswerForm, VoteTerms
from devnet.vectors.fixtures.places import MEMBERS, Seal, digest
from devnet.vectors.generators.proofs import QUORUM
from devnet.vectors.scenarios.formed import Formation
from devnet.vectors.scenarios.sales import TWO_LOTS, Bids, VillageSale, sell_english
from devnet.vectors.scenarios.stories import RIGHT
from devnet.vectors.scenarios.village import JUDGED, RUNNING, VOTED, VectorVillage
from identity import schema
from protocols.auction.commit_reveal import compute_auction_commitment, compute_report_commitment
from protocols.ledger.market_model import compute_right_id
from protocols.ledger.members.fees import SHARED_MIN
from protocols.ledger.operations.auctions import (
    CancelAuction,
    CommitAuctionBid,
    OpenAuction,
    RevealAuctionBid,
)
from protocols.ledger.operations.borders import ReopenBorder
from protocols.ledger.operations.operation import (
    Accuse,
    AccuseCommittee,
    Crossing,
    Export,
    Held,
    Import,
    Inventory,
    Offer,
    OpenTasks,
    TaskSpec,
)
from protocols.ledger.operations.payments import PayAll, Payment, Transfers
from protocols.ledger.operations.solutions import SubmitSolution
from protocols.ledger.operations.tasks import CancelTask
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.operations.variables import (
    CommitReport,
    OpenVariable,
    RevealReport,
    SetVariable,
)
from protocols.ledger.operations.votes import AskedVoters, AskVoters
from protocols.ledger.semantics import SUPPORTED
from protocols.messages import PREPARE_KIND, Prepare

_PHASE_MS = 4_000


def pay_many() -> VectorVillage:
    """Alice pays several accounts in one operation, sometimes more than she owns.

    At the end she makes so many payments that the collected fees reach the amount from which they
    are shared among the members.
    """
    village = VectorVillage()
    bob = village.keys["bob"].public
    payments = (Payment(bob, 5), Payment(village.keys["m1"].public, 7))
    too_much = (*payments, Payment(bob, 10**9))
    village.act(("alice", PayAll(payments)), ("alice", PayAll(too_much)))
    village.act(("alice", Transfers(payments)), ("alice", Transfers(too_much)))
    village.act(("alice", Transfers((Payment(bob, 1),) * SHARED_MIN * len(village.members))))
    return village


def cancel_tasks() -> VectorVillage:
    """Alice cancels one task before a seller has won it, and another while its seller runs it."""
    village = VectorVillage()
    village.offer()
    for says in ({}, dict.fromkeys(village.members, RUNNING)):
        village.open_task()
        village.play(says)
        (task,) = village.chain.state.books.tasks
        village.act(("alice", CancelTask(task)))
    return village


def _open_task(village: VectorVillage, offered: OfferedCapability, terms: TaskTerms) -> bytes:
    """All members offer the capability, and Alice opens a task. Returns the task's id."""
    village.act(*((name, Offer((offered,))) for name in village.members))
    blob = digest("econode/vectors input")
    spec = TaskSpec(offered.id, blob, 2_000, 1_000, 600_000, terms)
    village.act(("alice", OpenTasks((spec,), village.sign_receipts(blob))))
    (task,) = village.chain.state.books.tasks
    return task


def judge() -> VectorVillage:
    """A panel of judges grades a task's result: each commits to a score, then reveals it."""
    village = VectorVillage()
    offered = OfferedCapability(JUDGED, "essays", "1", "judged")
    _open_task(village, offered, TaskTerms(verification="judged"))
    village.play(dict.fromkeys(village.members, RIGHT))
    return village


def vote() -> VectorVillage:
    """Three sellers answer a task's question. The buyer asks a fourth, and all reveal answers."""
    village = VectorVillage()
    form = AnswerForm("choice", ("yes", "no"))
    offered = OfferedCapability(VOTED, "questions", "1", "votes", form)
    terms = TaskTerms(verification="votes", votes=VoteTerms(form, seats=3, seats_max=4))
    task = _open_task(village, offered, terms)
    village.play(dict.fromkeys(village.members, RIGHT))
    village.act(("alice", AskVoters((AskedVoters(task, 1, 1),))))
    village.play(dict.fromkeys(village.members, RIGHT))
    return village


def cancel_auction() -> VectorVillage:
    """Alice cancels an auction without bids, then tries to open one with only 1 ms for bidding."""
    sale = VillageSale("vickrey", "forward")
    sale.village.act(("alice", CancelAuction(sale.id)))
    sale.village.act(("alice", OpenAuction(replace(sale.terms, bid_ms=1))))
    return sale.village


def submit_solution() -> VectorVillage:
    """Bob improves the outcome of an auction in which bidders may bid for bundles of lots.

    The committee's own search for the best winners is switched off, so it picks the bid of 700 for
    both lots. Bob submits a better choice: the two bids of 400 for one lot each.
    """
    sale = VillageSale("combinatorial", "forward", TWO_LOTS, rules={"auction_work_max": 0})
    lots = {"m1": (b"\0\1", 700), "m2": (b"\0", 400), "m3": (b"\1", 400)}
    bids: Bids = {name: (BundleBid(*bid),) for name, bid in lots.items()}
    sale.commit(bids)
    sale.reveal(bids)
    better = (ChosenBundle(sale.village.keys[name].public, lots[name][0]) for name in ("m2", "m3"))
    sale.village.act(("bob", SubmitSolution(sale.id, tuple(better), None)))
    return sale.village


def tune_variable() -> VectorVillage:
    """Alice opens a variable: a number whose value is set by the winner of an auction.

    Bob wins the auction and sets the value. Each member then commits to a measurement of how well
    the value worked, and reveals it.
    """
    village = VectorVillage()
    terms = VariableTerms(
        name="batch",
        high=9,
        initial=1,
        rounds=1,
        term_ms=_PHASE_MS,
        bid_ms=_PHASE_MS,
        reveal_ms=_PHASE_MS,
        pool=1_000,
        reserve=10,
        cap=100,
        deposit=50,
        report_fee=2,
    )
    village.act(("alice", OpenVariable(terms)))
    (variable,) = village.chain.state.books.variables
    _buy_right(village, compute_right_id(variable, 1))
    village.act(("bob", SetVariable(variable, 1, 5)))
    village.act(wait_ms=_PHASE_MS)
    place = (village.committee.network, village.committee.id, variable, 1)
    objective_ppm = 800_000
    for name in village.members:
        key = village.keys[name].public
        seal = compute_report_commitment(*place, key, objective_ppm, digest(name))
        village.act((name, CommitReport(variable, 1, seal)))
    for name in village.members:
        village.act((name, RevealReport(variable, 1, objective_ppm, digest(name))))
    return village


def _buy_right(village: VectorVillage, auction: bytes) -> None:
    """Let Bob win the auction for the right to set the variable, as its only bidder.

    After the deadline, the bidding closes only when a quorum of members has sent inventories:
    reports of the bids that still wait to be ordered (here none).
    """
    committee = village.committee
    salt = digest("bob")
    place = (committee.network, committee.id, auction, village.keys["bob"].public)
    seal = compute_auction_commitment(*place, [(b"\0", 40)], salt)
    village.act(("bob", CommitAuctionBid(auction, seal)))
    village.act(wait_ms=_PHASE_MS)
    held = Inventory((Held(auction, 0, "auction_commit", ()),))
    village.act(*((name, held) for name in village.members[:QUORUM]))
    village.act(("bob", RevealAuctionBid(auction, (BundleBid(b"\0", 40),), salt)))


def accuse_member() -> VectorVillage:
    """Alice proves that a member voted for two batches at one position, which costs its bond."""
    village = VectorVillage()
    place = (PREPARE_KIND, village.committee.network, village.committee.id)
    votes = (schema.encode(Prepare(0, 1, digest(batch))) for batch in ("one", "other"))
    village.act(("alice", Accuse(*(Seal(MEMBERS[3], vote, *place).encode() for vote in votes))))
    return village


def consent_to_upgrade() -> VectorVillage:
    """A quorum announces the next version of the rules, and one member consents to it."""
    village = VectorVillage()
    later = SUPPORTED + 1
    village.act(*((name, AnnounceSemantics(later, "9.0.0")) for name in village.members[:QUORUM]))
    village.act(("m1", ConsentUpgrade(later)))
    return village


def cross_border() -> VectorVillage:
    """Credits go to a formed committee, and some come back.

    Then Alice proves that the formed committee has certified two different log entries for one
    position.
    """
    formation = Formation()
    village = formation.parent
    formed = formation.child.committee.id
    bob = village.keys["bob"].public
    village.act(("alice", Export(formed, bob, 300)))
    proof, sent = formation.export_to_parent("m1", bob, 40)
    crossing = Crossing(sent.number, sent.operation, sent.account, sent.to, sent.amount)
    village.act(("alice", Import(proof, (crossing,))))
    heads = (schema.encode(log.Head(formed, 9, digest(text))) for text in ("one", "other"))
    village.act(("alice", AccuseCommittee(formed, *map(formation.child.certify, heads))))
    return village


def reopen_border() -> VectorVillage:
    """The village's knowledge of who is in a formed committee expires, which closes the border.

    A quorum of the village reopens the border by stating that committee's members again.
    """
    formation = Formation()
    village = formation.parent
    formed = formation.child.committee
    village.act(wait_ms=village.genesis.parameters.unbonding_ms + 1)
    stated = ReopenBorder(formed.id, formed.epoch, formed.start, formed.members)
    village.act(*((name, stated) for name in village.members[:QUORUM]))
    return village


RARE_STORIES: tuple[Callable[[], VectorVillage], ...] = (
    pay_many,
    cancel_tasks,
    judge,
    vote,
    cancel_auction,
    lambda: sell_english("forward").village,
    submit_solution,
    tune_variable,
    accuse_member,
    consent_to_upgrade,
    cross_border,
    reopen_border,
)
