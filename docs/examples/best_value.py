"""Seven owners read digits at different prices. The buyer hires the team that is worth its price.

It tries all on one batch whose digits it knows, and takes the team whose majority gained most
there: the worth of its right answers, less its prices. The trial counts against that team.
"""

from itertools import combinations
from statistics import mode

import needs  # noqa: F401
import numpy as np
from digits import AGENTS, look
from owners import owners
from sklearn.datasets import load_digits

import econode

PRICES = (30, 10, 20, 5, 90, 60, 10)  # for a batch
BATCHES, WORTH = 6, 10  # a right answer is worth 10 credits to the buyer


def offer(owner):
    def read(text: str) -> str:
        """The digit on each image: one a line, of 64 numbers from 0 to 16."""
        return "\n".join(map(str, look(owner, text.splitlines())))

    blank = b"0 " * 64
    return [econode.capability(read, name=f"reader-{owner}", price=PRICES[owner], sample=blank)]


def count_gain(team, results, truth):
    said = np.array([results[owner].split() for owner in team], int)
    right = sum(truth == [mode(answers) for answers in said.T])
    return WORTH * right - sum(results[owner].price for owner in team)


def main():
    images, digits = load_digits(return_X_y=True)
    unseen = np.random.default_rng(0).permutation(range(1, len(images), 2))
    everybody, bought = range(AGENTS), []
    with owners(AGENTS, offer, "reader") as node:
        for batch in np.array_split(unseen, BATCHES):  # from all owners, to compare the teams
            text = "\n".join(" ".join(map(str, image)) for image in images[batch].astype(int))
            tasks = [node.submit(f"reader-{owner}", text) for owner in everybody]
            bought.append(([node.wait(task) for task in tasks], digits[batch]))

    trial, *job = bought
    prices = [result.price for result in trial[0]]
    teams = [team for size in (1, 3, 5, 7) for team in combinations(everybody, size)]
    for name, team, spent in (
        ("the cheapest three", sorted(everybody, key=prices.__getitem__)[:3], 0),
        ("everybody", everybody, 0),
        ("chosen by trial", max(teams, key=lambda team: count_gain(team, *trial)), sum(prices)),
    ):
        gain = sum(count_gain(team, *batch) for batch in job) - spent
        print(f"{name}, owners {sorted(team)}: gains {gain} credits")


if __name__ == "__main__":
    main()
