"""The benchmark scenario `market`: a buyer's verdicts must find the good seller among four.

A liar, a mediocre classifier, one that starts to guess halfway, and a good one sell the reading of
digits. The founder knows the truth, and refuses wrong answers. A later buyer must profit from those
verdicts, and two specialists must each win their own capability. Records are kept by a capability's
name, so each run has a name of its own, and one network serves all runs.
"""

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean

from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.digit_readers import DigitQuestion, DigitReader, list_questions
from devnet.bench.jobs.digit_seller import DigitOffer
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.market_costs import Hindsight, Way
from devnet.bench.jobs.market_network import FOUNDER, BuyerRun, MarketNetwork, Offers
from devnet.bench.jobs.result import ScenarioPart

LIAR, MEDIOCRE, TURNCOAT, GOOD = SELLERS = "liar", "mediocre", "turncoat", "good"
LIAR_PRICE, LIAR_PRICE_LOW, GOOD_PRICE = 6, 1, 12
SEEDS_FULL = 5
ORDERS = 500
LATER_ORDERS = 200
"""The orders of a later buyer, and those for each specialist's capability."""
CONFIRMING_ORDERS = 20
"""The orders that confirm the yardstick in a small run. A full one confirms it with all ORDERS."""
COST_RATIO_MAX = 1.05
LIAR_SHARE_MAX = 0.1
GOSSIP_RATIO_MAX = 0.5
SPECIALIST_SHARE_MIN = 0.9
YARDSTICK_ERROR_MAX = 0.01
"""The share by which a real bill may differ from the predicted one, as by a fee for a tab."""


@dataclass(frozen=True)
class _Trial:
    """One way to buy from the four sellers. A trial without verdicts is a control."""

    way: Way
    liar_price: int
    has_verdicts: bool = True

    @property
    def label(self) -> str:
        return f"{self.way}, liar at {self.liar_price}" + ", control" * (not self.has_verdicts)

    def make_offers(self, seed: int, suffix: str = "", turn: int = ORDERS // 2) -> Offers:
        suffix = suffix if self.has_verdicts else "-control"
        name = f"digit-{self.way}-{self.liar_price}-{seed}{suffix}"
        terms = {
            LIAR: (
                self.liar_price,
                DigitReader("none", seed),
                "Reads any digit, at the best price.",
            ),
            MEDIOCRE: (8, DigitReader("tree", seed), "Reads a digit with a decision tree."),
            TURNCOAT: (10, DigitReader("neighbours", seed, turn), "Finds the most similar digits."),
            GOOD: (GOOD_PRICE, DigitReader("svm", seed), "Classifies a digit with an SVM."),
        }
        return {seller: DigitOffer(name, *each) for seller, each in terms.items()}


def run_market(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario. A small run has one seed, and buys by tasks in only one trial.

    Raises Problem if the network does not start.
    """
    require("sklearn")
    seeds = range(SEEDS_FULL if full else 1)
    ways: Sequence[Way] = ("calls", "tasks") if full else ("calls",)
    trials = [_Trial(way, price) for way in ways for price in (LIAR_PRICE, LIAR_PRICE_LOW)]
    trials += [replace(trial, has_verdicts=False) for trial in trials]
    trials += [] if full else [_Trial("tasks", LIAR_PRICE)]
    newcomers = [_name_newcomer(way, seed) for way in ways for seed in seeds]
    progress("market: econode up, and econode join for four sellers")
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as folder,
        closing(MarketNetwork(Path(folder), SELLERS, newcomers)) as network,
    ):
        network.open()
        for trial in trials:
            progress(f"market, {trial.label}: {len(seeds)} x {ORDERS} orders")
            yield _run_trial(network, trial, seeds)
        progress("market: tasks with the best fixed `avoid`")
        yield _confirm_yardstick(network, ORDERS if full else CONFIRMING_ORDERS)
        for way in ways:
            progress(f"market, {way}: a later buyer, and two specialists")
            yield _run_later_buyers(network, way, seeds)
            yield _run_specialists(network, way, seeds)


def _run_trial(network: MarketNetwork, trial: _Trial, seeds: range) -> ScenarioPart:
    runs, yardsticks = [], []
    for seed in seeds:
        offers = trial.make_offers(seed)
        questions = list_questions(seed, range(ORDERS))
        network.offer(FOUNDER, offers)
        runs.append(
            network.buy(FOUNDER, trial.way, offers, questions, has_verdicts=trial.has_verdicts)
        )
        hindsight = _look_back(offers, questions)
        best = hindsight.predict_bill(trial.way, hindsight.find_best_avoid(trial.way, GOOD_PRICE))
        yardsticks.append(best.compute_cost(GOOD_PRICE))
    cost = fmean(run.bill.compute_cost(GOOD_PRICE) for run in runs)
    yardstick = fmean(yardsticks)
    shares = {name: fmean(run.compute_shares().get(name, 0) for run in runs) for name in SELLERS}
    faults = []
    if trial.has_verdicts and cost > COST_RATIO_MAX * yardstick:
        most = COST_RATIO_MAX * yardstick
        faults.append(f"expected a good answer for at most {most:.2f} credits, got {cost:.2f}")
    if trial.has_verdicts and shares[LIAR] > LIAR_SHARE_MAX:
        faults.append(f"the liar may have {LIAR_SHARE_MAX:.0%} of the work, got {shares[LIAR]:.1%}")
    figures = {"good_answer": cost, "yardstick": yardstick, "beats_yardstick": cost < yardstick}
    figures |= {f"share_{name}": share for name, share in shares.items()}
    return _make_part(trial.label, runs, figures, faults)


def _confirm_yardstick(network: MarketNetwork, count: int) -> ScenarioPart:
    """Buy with the best fixed `avoid`, and compare the real bill with the predicted one."""
    offers = _Trial("tasks", LIAR_PRICE).make_offers(0, "-avoid")
    questions = list_questions(0, range(ORDERS))
    avoided = _look_back(offers, questions).find_best_avoid("tasks", GOOD_PRICE)
    predicted = _look_back(offers, questions[:count]).predict_bill("tasks", avoided)
    network.offer(FOUNDER, offers)
    run = network.buy(FOUNDER, "tasks", offers, questions[:count], avoid=avoided)
    error = abs(run.bill.credits / predicted.credits - 1)
    is_confirmed = error <= YARDSTICK_ERROR_MAX and run.bill.right == predicted.right
    faults = [f"expected {predicted}, got {run.bill}"] * (not is_confirmed)
    figures = {
        "good_answer": run.bill.compute_cost(GOOD_PRICE),
        "predicted": predicted.compute_cost(GOOD_PRICE),
    }
    return _make_part("tasks, best avoid", [run], figures, faults)


def _run_later_buyers(network: MarketNetwork, way: Way, seeds: range) -> ScenarioPart:
    """Let new buyers order a capability that the founder has rated, and an unrated twin of it."""
    trial = _Trial(way, LIAR_PRICE)
    informed, uninformed = [], []
    for seed in seeds:
        buyer = _name_newcomer(way, seed)
        rated, twin = trial.make_offers(seed), trial.make_offers(seed, "-twin", turn=0)
        questions = list_questions(seed, range(ORDERS, ORDERS + LATER_ORDERS))
        with network.admit(buyer):
            network.offer(buyer, rated, twin)
            network.wait_bad_report(buyer, rated[LIAR].name, LIAR)
            informed.append(network.buy(buyer, way, rated, questions))
            uninformed.append(network.buy(buyer, way, twin, questions))
    wrong = sum(run.bill.wrong for run in informed)
    wrong_on_twin = sum(run.bill.wrong for run in uninformed)
    # One seed gives too few wrong answers for a ratio, so there gossip need only help.
    most = GOSSIP_RATIO_MAX * wrong_on_twin if len(seeds) > 1 else wrong_on_twin - 1
    faults = [f"expected at most {most:g} wrong answers, got {wrong}"] * (wrong > most)
    figures = {"wrong_with_gossip": wrong, "wrong_on_twin": wrong_on_twin}
    return _make_part(f"{way}, later buyer", informed + uninformed, figures, faults)


def _run_specialists(network: MarketNetwork, way: Way, seeds: range) -> ScenarioPart:
    """Let two sellers both offer to read upright and mirrored digits, at one price.

    Each has trained on one kind. Its share is taken over the second half of that kind's orders.
    """
    specialists = {"upright": GOOD, "mirrored": MEDIOCRE}
    runs: dict[str, list[BuyerRun]] = {kind: [] for kind in specialists}
    for seed in seeds:
        terms = {
            GOOD: (GOOD_PRICE, DigitReader("svm", seed), "Reads a digit."),
            MEDIOCRE: (
                GOOD_PRICE,
                DigitReader("mirrored-svm", seed),
                "Names the digit in an image.",
            ),
        }
        offers = {
            kind: {name: DigitOffer(f"{kind}-{way}-{seed}", *each) for name, each in terms.items()}
            for kind in specialists
        }
        network.offer(FOUNDER, *offers.values())
        for kind in specialists:
            questions = list_questions(seed, range(LATER_ORDERS), is_mirrored=kind == "mirrored")
            runs[kind].append(network.buy(FOUNDER, way, offers[kind], questions))
    shares = {
        kind: fmean(run.compute_shares(LATER_ORDERS // 2).get(seller, 0) for run in runs[kind])
        for kind, seller in specialists.items()
    }
    faults = [
        f"expected {SPECIALIST_SHARE_MIN:.0%} of the {kind} digits at their specialist,"
        f" got {share:.1%}"
        for kind, share in shares.items()
        if share < SPECIALIST_SHARE_MIN
    ]
    figures = {f"share_{kind}": share for kind, share in shares.items()}
    return _make_part(f"{way}, specialists", runs["upright"] + runs["mirrored"], figures, faults)


def _name_newcomer(way: Way, seed: int) -> str:
    return f"newcomer-{way}-{seed}"


def _look_back(offers: Offers, questions: Sequence[DigitQuestion]) -> Hindsight:
    right = {
        seller: sum(offer.reader.answer(each.data) == each.truth for each in questions)
        for seller, offer in offers.items()
    }
    return Hindsight({name: offer.price for name, offer in offers.items()}, right, len(questions))


def _make_part(
    name: str, runs: Sequence[BuyerRun], figures: Mapping[str, float], faults: Sequence[str]
) -> ScenarioPart:
    return ScenarioPart(
        job="market",
        name=name,
        tasks=sum(len(run.sellers) for run in runs),
        seconds=sum(run.seconds for run in runs),
        least_s=0,
        cost=round(sum(run.bill.credits for run in runs)),
        failed=sum(run.bill.wrong for run in runs),
        burned=sum(run.burned for run in runs),
        figures=dict(figures),
        faults=tuple(faults),
    )
