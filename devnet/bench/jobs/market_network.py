"""The network of the benchmark scenario `market`: its sellers' programs, and its buyers' orders."""

import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

import econode
from devnet.bench.jobs.digit_readers import DigitQuestion
from devnet.bench.jobs.digit_seller import DigitOffer
from devnet.bench.jobs.market_costs import BuyerCosts, Way
from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.sites import Loopback
from devnet.processes import NodeProcess, stop_all
from econode.machine.syncing import write_atomic
from econode.node import Node
from node.machine.installation import make_command
from node.problem import Problem
from protocols.genesis import Parameters

FOUNDER = "founder"

Offers = Mapping[str, DigitOffer]
"""The offers of one capability, by the names of their sellers."""


@dataclass(frozen=True)
class BuyerRun:
    """The outcome of a buyer's run. `sellers` names the seller of each answer, in order."""

    bill: BuyerCosts
    sellers: Sequence[str]
    seconds: float
    burned: int

    def compute_shares(self, first: int = 0) -> dict[str, float]:
        """Each seller's share of the work, from the answer numbered `first` on."""
        counted = self.sellers[first:]
        return {seller: count / len(counted) for seller, count in Counter(counted).items()}


@dataclass(frozen=True)
class _Balance:
    """A buyer's credits, less those it has signed for on tabs, and all credits burned so far."""

    credits: float
    burned: int
    position: int


class MarketNetwork:
    """A founder, sellers and later buyers, made by `up` and `join`, with a committee of one.

    Methods raise Problem if a command fails, or a node does not reach the awaited state in time.
    """

    def __init__(self, folder: Path, sellers: Sequence[str], newcomers: Sequence[str]) -> None:
        names = (FOUNDER, *sellers, *newcomers)
        self._owners = BenchOwners(folder, names, Loopback(names))
        self._sellers = sellers
        self._lab = self._owners.lab
        self.ids = self._lab.peer_ids

    def open(self) -> None:
        """Found the network, and start each seller's node and program."""
        self._owners.switch_on(FOUNDER, "--no-share")
        self._lab.wait_trading(FOUNDER)
        self._join([*self._sellers])
        self._write_offers([])
        for name in self._sellers:
            self._lab.type(name, "stake", "bond", str(Parameters().bond_min))
            home = self._lab.folder / name
            command = make_command("devnet.bench.jobs.digit_seller")
            command += [str(home), str(home.with_suffix(".offers"))]
            program = NodeProcess(f"{name}'s program", command, home.with_suffix(".program.log"))
            self._lab.sellers[name] = program
            program.start()

    def close(self) -> None:
        self._lab.close()

    @contextmanager
    def admit(self, name: str) -> Iterator[None]:
        """Invite a buyer, whose node runs during the block."""
        self._join([name])
        yield
        stop_all([self._lab.nodes.pop(name)])

    def offer(self, buyer: str, *capabilities: Offers) -> None:
        """Let the sellers offer only these capabilities, and wait until the buyer sees them."""
        self._write_offers(capabilities)
        for offers in capabilities:
            for seller, offer in offers.items():
                self._lab.wait_offer(buyer, offer.name, self.ids[seller])

    def wait_bad_report(self, buyer: str, capability: str, seller: str) -> None:
        """Wait until gossip has told a buyer of a seller's wrong answers."""

        def has_heard(node: Node) -> bool:
            return any(
                each["peer_id"] == self.ids[seller] and each["heard_wrong"] > 0
                for market in node.ask("GET", "/v1/standings")["markets"]
                if market["capability"] == capability
                for each in market["sellers"]
            )

        self._lab.wait(buyer, has_heard, f"hear of {seller}'s wrong answers to {capability}")

    def buy(
        self,
        buyer: str,
        way: Way,
        offers: Offers,
        questions: Sequence[DigitQuestion],
        *,
        has_verdicts: bool = True,
        avoid: Sequence[str] = (),
    ) -> BuyerRun:
        """Order an answer to each question, one after the other. Only tasks can `avoid` sellers.

        Raises Problem if an answer is not the one that the yardstick assumes of its seller.
        """
        (capability,) = {offer.name for offer in offers.values()}
        names = {peer: name for name, peer in self.ids.items()}
        terms = {"avoid": [self.ids[name] for name in avoid]} if avoid else {}
        with self._lab.visit(buyer) as node:
            before = _read_balance(node, self.ids[buyer])
            began_s = time.monotonic()
            bought = [_order(node, way, capability, x, has_verdicts, terms) for x in questions]
            seconds = time.monotonic() - began_s
            after = _read_balance(node, self.ids[buyer])
            income = _sum_fee_income(node, self.ids[buyer], before.position, after.position)
        right = 0
        for question, (peer, answer) in zip(questions, bought, strict=True):
            if answer != (expected := offers[names[peer]].reader.answer(question.data)):
                detail = f"expected {expected!r} from {names[peer]}, got {answer!r}"
                raise Problem("bench-jobs", detail, where=capability)
            right += answer == question.truth
        bill = BuyerCosts(before.credits - after.credits + income, right, len(questions) - right)
        sellers = [names[peer] for peer, _ in bought]
        return BuyerRun(bill, sellers, seconds, after.burned - before.burned)

    def _join(self, names: Sequence[str]) -> None:
        for name in names:
            words = ("join", self._owners.invite(FOUNDER), "--no-share")
            self._lab.start(name, *words, *self._owners.site.list_options(name))
        for name in names:
            self._lab.wait_trading(name)
        for name in (FOUNDER, *names):
            with self._lab.visit(name) as node:
                self.ids[name] = node.ask("GET", "/v1/status")["peer_id"]

    def _write_offers(self, capabilities: Sequence[Offers]) -> None:
        for name in self._sellers:
            own = [offers[name] for offers in capabilities if name in offers]
            write_atomic(self._lab.folder / f"{name}.offers", msgspec.json.encode(own))


def _order(
    node: Node,
    way: Way,
    capability: str,
    question: DigitQuestion,
    has_verdicts: bool,
    terms: Mapping[str, Any],
) -> tuple[str, bytes]:
    """Buy one answer. Returns its seller's PeerId and the answer, even a refused one."""
    judged: list[bytes] = []

    def accept(answer: bytes) -> bool:
        judged.append(bytes(answer))
        return answer == question.truth

    options = {**terms, "accept": accept} if has_verdicts else terms
    try:
        if way == "tasks":
            result = node.run(capability, question.data, **options)
            return result.executor, bytes(result)
        called = node.call(capability, question.data, **options)
    except econode.NotAccepted as failure:
        return failure.seller, judged[-1]
    return called.seller, bytes(called)


def _read_balance(node: Node, buyer: str) -> _Balance:
    """The buyer's balance. It is read again if a seller claims from a tab meanwhile."""
    while True:
        unclaimed = _sum_unclaimed(node)
        stake = node.ask("GET", "/v1/stake", params={"account": buyer})
        if unclaimed == _sum_unclaimed(node):
            break
    (account,) = stake["accounts"]
    held = sum(account[bucket] for bucket in ("free", "bonded", "locked", "escrow"))
    return _Balance(held - unclaimed, stake["burned"], stake["position"])


def _sum_unclaimed(node: Node) -> float:
    return sum(tab["total"] - tab["paid"] for tab in node.tabs()["tabs"] if tab["role"] == "buyer")


def _sum_fee_income(node: Node, buyer: str, after: int, last: int) -> int:
    """The fees that a buyer got as a member, between two log positions.

    The founder gets all fees back, its own and others'. They are no part of a purchase.
    """
    income = 0
    while after < last:
        entries = node.ask("GET", "/v1/facts", params={"from": after + 1})["entries"]
        facts = (fact for entry in entries if entry["position"] <= last for fact in entry["facts"])
        shared = (fact for fact in facts if fact["kind"] == "fees_shared")
        income += sum(fact["share"] for fact in shared if buyer in fact["members"])
        after = entries[-1]["position"] if entries else after
    return income
