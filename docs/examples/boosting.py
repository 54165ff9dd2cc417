"""Three owners each hold a third of every image's pixels, and boost one model without showing them.

The buyer knows the digits of the first images. It sends what the model still gets wrong to one
owner after the other, who fits a small tree to that. Owners can infer the buyer's digits from it.
"""

import json

import needs  # noqa: F401
import numpy as np
from owners import owners
from sklearn.datasets import load_digits
from sklearn.tree import DecisionTreeRegressor

import econode

OWNERS, ROUNDS, KNOWN, STEP = 3, 8, 1_000, 0.3
IMAGES, DIGITS = load_digits(return_X_y=True)
WANTED = np.eye(10)[DIGITS[:KNOWN]]


def encode(scores):
    return json.dumps(scores.round(3).tolist()).encode()


def offer(owner):
    pixels = np.array_split(IMAGES, OWNERS, axis=1)[owner]

    def fit(errors: bytes) -> bytes:
        """Ten scores for every image, from a tree that is fitted to those of the known images."""
        tree = DecisionTreeRegressor(min_samples_leaf=10, random_state=0)
        return encode(tree.fit(pixels[:KNOWN], json.loads(errors)).predict(pixels))

    return [econode.capability(fit, name=f"fit-{owner}", sample=encode(WANTED))]


def count_right(scores):
    return (scores.argmax(axis=1) == DIGITS)[KNOWN:].mean()


def main():
    with owners(OWNERS, offer, "fit") as node:

        def buy(owner, errors):
            return np.array(json.loads(node.run(f"fit-{owner}", encode(errors))))

        alone = [buy(owner, WANTED) for owner in range(OWNERS)]
        boosted = np.zeros((len(DIGITS), 10))
        for owner in list(range(OWNERS)) * ROUNDS:
            boosted += STEP * buy(owner, WANTED - boosted[:KNOWN])
    print(f"best alone: {max(map(count_right, alone)):.1%} right")
    print(f"averaged: {count_right(sum(alone)):.1%} right")
    print(f"boosted: {count_right(boosted):.1%} right")


if __name__ == "__main__":
    main()
