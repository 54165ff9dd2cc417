"""Seven agents that have learnt little read handwritten digits, and vote on them.

    make example NAME=digits

tells how often they are right alone and together, when none, two or three of them agree on one lie.

    AGENT=2 econode serve digits:read --answers 0,1,2,3,4,5,6,7,8,9 --sample images.txt

offers what one of them does to a network; an input has an image of 64 numbers on each line.
"""

import os
import random
from concurrent.futures import ProcessPoolExecutor
from functools import cache

AGENTS, BATCH = 7, 256
LEARNT, SEEN = 120, 40
"""Images that an agent learns from, and places of an image that it sees: each has others."""


@cache
def learn(agent):
    """What this agent has learnt, and the places that it sees."""
    from sklearn.datasets import load_digits
    from sklearn.ensemble import RandomForestClassifier
    from sklearn.linear_model import LogisticRegression, Perceptron
    from sklearn.naive_bayes import GaussianNB
    from sklearn.neighbors import KNeighborsClassifier
    from sklearn.svm import SVC
    from sklearn.tree import DecisionTreeClassifier

    kinds = [
        LogisticRegression(max_iter=500),
        GaussianNB(var_smoothing=0.01),
        KNeighborsClassifier(3),
        DecisionTreeClassifier(random_state=0),
        RandomForestClassifier(20, random_state=0),
        SVC(),
        Perceptron(random_state=0),
    ]
    images, digits = load_digits(return_X_y=True)
    rng = random.Random(agent)
    some, places = rng.sample(range(0, len(images), 2), LEARNT), rng.sample(range(64), SEEN)
    return kinds[agent].fit(images[some][:, places] / 16, digits[some]), places


def read(text: str) -> str:
    """The digit on each image: one a line, of 64 numbers from 0 to 16."""
    return "\n".join(map(str, look(int(os.environ.get("AGENT", "0")), text.splitlines())))


def look(agent, lines):
    model, places = learn(agent)
    images = [[float(line.split()[place]) / 16 for place in places] for line in lines]
    return [int(digit) for digit in model.predict(images)]


def vote(rows, weights):
    """The digits that all rows give together, a task for each batch."""
    from crdt.facts.votes import PPM, AnswerForm, VoteTerms
    from protocols.tasks.votes.fold import WeightedVote, count_votes

    found = []
    for start in range(0, len(rows[0]), BATCH):
        parts = [tuple(row[start : start + BATCH]) for row in rows]
        form = AnswerForm("choice", tuple("0123456789"))
        terms = VoteTerms(form, len(parts[0]), AGENTS, AGENTS, weights)
        votes = [WeightedVote(bytes([i]) * 32, PPM, part) for i, part in enumerate(parts)]
        found += count_votes(terms, votes).answers
    return found


def main():
    from sklearn.datasets import load_digits

    images, digits = load_digits(return_X_y=True)
    lines = [" ".join(map(str, image)) for image in images[1::2]]  # nobody has learnt from these
    truth = digits[1::2].tolist()

    def score(answers):
        return f"{sum(a == b for a, b in zip(answers, truth, strict=True)) / len(truth):8.1%}"

    with ProcessPoolExecutor(AGENTS) as workers:
        rows = list(workers.map(look, range(AGENTS), [lines] * AGENTS))
    print("alone:  ", *map(score, rows))
    print("liars  best alone   majority   by skill")
    for liars in (0, 2, 3):
        lie = [(digit + 1) % 10 for digit in rows[0]]
        said = [lie] * liars + rows[liars:]
        best = max(score(row) for row in said)
        print(
            f"{liars:5}{best:>12}{score(vote(said, 'equal')):>11}{score(vote(said, 'skill')):>11}"
        )


if __name__ == "__main__":
    main()
