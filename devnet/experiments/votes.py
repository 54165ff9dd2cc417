"""Measures what lazy voters earn in votes on results, and how large a coalition must be to gain.

    python -m devnet.experiments.votes

All voters answer the same multiple-choice questions. Honest ones are right as often as `--right`
says. A coalition agrees on one wrong answer to each question, which is its strongest strategy and
takes no work. Every figure is a mean over `--trials`.

In a vote, several sellers answer the same task, and each is paid by its agreement with the others.
"""

import argparse
import json
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from random import Random
from typing import get_args

from crdt.facts.votes import PPM, SEATS_MAX, AnswerForm, VoteTerms, Weights
from protocols.tasks.votes.fold import WeightedVote, count_votes

OPTIONS = 4
QUESTIONS = 40
TRIALS = 200
RIGHT = 0.8
Answers = tuple[int, ...]


@dataclass(frozen=True, slots=True)
class CheatingCase:
    """A cheating strategy: `others` voters do no work, and all give the answers from `make`."""

    kind: str
    others: int
    make: Callable[[Random, Answers], Answers]


@dataclass(frozen=True, slots=True)
class CheatingResult:
    """The shares of the price paid to a cheat (`paid`) and to an honest voter, and the share of the
    vote's answers that are right."""

    kind: str
    others: int
    weights: Weights
    paid: float
    honest: float
    right: float


def lie(rng: Random, truth: Answers) -> Answers:
    return tuple((answer + rng.randrange(1, OPTIONS)) % OPTIONS for answer in truth)


CASES = (
    CheatingCase("always the most common answer", 1, lambda _, truth: (0,) * len(truth)),
    CheatingCase("any answer", 1, lambda rng, truth: tuple(rng.randrange(OPTIONS) for _ in truth)),
    *(CheatingCase("one agreed lie", others, lie) for others in range(2, 10)),
)


def run(case: CheatingCase, weights: Weights, seed: int, right: float = RIGHT) -> CheatingResult:
    """Simulate one vote with the largest allowed number of voters (seats)."""
    rng = Random(f"{case.kind}/{case.others}/{seed}")
    # The first option is right more often than the others, so always choosing it earns something.
    truth = tuple(min(rng.randrange(OPTIONS), rng.randrange(OPTIONS)) for _ in range(QUESTIONS))
    agreed = case.make(rng, truth)
    rows = [agreed] * case.others
    while len(rows) < SEATS_MAX:
        luck = zip(truth, lie(rng, truth), strict=True)
        rows.append(tuple(good if rng.random() < right else bad for good, bad in luck))
    form = AnswerForm("choice", tuple(map(str, range(OPTIONS))))
    terms = VoteTerms(form, QUESTIONS, SEATS_MAX, SEATS_MAX, weights)
    votes = [WeightedVote(place.to_bytes(32), PPM, row) for place, row in enumerate(rows)]
    count = count_votes(terms, votes)
    hits = sum(found == good for found, good in zip(count.answers, truth, strict=True))
    others = count.agreed_ppm[: case.others]
    honest = count.agreed_ppm[case.others :]
    paid, earned = (sum(each) / len(each) / PPM for each in (others, honest))
    return CheatingResult(case.kind, case.others, weights, paid, earned, hits / QUESTIONS)


def average(results: Sequence[CheatingResult]) -> CheatingResult:
    """The mean of runs of one case."""

    def mean(name: str) -> float:
        return round(sum(getattr(each, name) for each in results) / len(results), 3)

    first = results[0]
    about = (first.kind, first.others, first.weights)
    return CheatingResult(*about, mean("paid"), mean("honest"), mean("right"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--trials", type=int, default=TRIALS)
    parser.add_argument(
        "--right", type=float, default=RIGHT, help="probability that an honest agent is right"
    )
    parser.add_argument("--json", action="store_true")
    given = parser.parse_args()
    results = [
        average([run(case, weights, seed, given.right) for seed in range(given.trials)])
        for case in CASES
        for weights in get_args(Weights)
        if weights != "reputation"  # same as "equal" here
    ]
    if given.json:
        print(json.dumps([asdict(result) for result in results], indent=1))
        return
    print(f"{'not working':32}{'seats':>8}{'weights':>10}{'paid':>8}{'honest':>8}{'right':>8}")
    for each in results:
        seats = f"{each.others} of {SEATS_MAX}"
        shares = f"{each.paid:8.1%}{each.honest:8.1%}{each.right:8.1%}"
        print(f"{each.kind:32}{seats:>8}{each.weights:>10}{shares}")


if __name__ == "__main__":
    main()
