"""Seven owners train one model without showing their images, and two of them poison it.

Nobody can check training on data that stays with its owner. The averaging is checked: a script in
integers that several agents run. Leaving out the highest and lowest values defeats the poisoners.
With fewer than three sellers of `python`, the buyer runs that script itself.
"""

import json
import subprocess
import sys
from functools import partial

import needs  # noqa: F401
import numpy as np
from owners import count_sellers, owners
from sklearn.datasets import load_digits

import econode

OWNERS, POISONERS, ROUNDS = 7, 2, 3
SCRIPT_SELLERS = 3  # one runs a script, and two check it
ONE = 10_000  # a weight of 1.0
EMPTY = json.dumps([0] * 640).encode()
AVERAGE = """
import json, sys
models, trim = json.load(sys.stdin), int(sys.argv[1])
kept = [sorted(values)[trim : len(models) - trim] for values in zip(*models)]
print(json.dumps([sum(values) // len(values) for values in kept]))
"""
IMAGES, DIGITS = load_digits(return_X_y=True)


def offer(owner):
    own = slice(2 * owner, None, 2 * OWNERS)
    images, wanted = IMAGES[own] / 16, np.eye(10)[DIGITS[own]]

    def train(model: bytes) -> str:
        """640 weights of a softmax regression, after 30 steps on this owner's images."""
        weights = np.reshape(json.loads(model), (64, 10)) / ONE
        for _ in range(30):
            scores = images @ weights
            odds = np.exp(scores - scores.max(axis=1, keepdims=True))
            weights -= images.T @ (odds / odds.sum(axis=1, keepdims=True) - wanted) / len(images)
        weights *= -5 if owner < POISONERS else 1
        return json.dumps((weights * ONE).astype(int).ravel().tolist())

    return [econode.capability(train, name=f"train-{owner}", sample=EMPTY)]


def is_model(result):
    try:
        return [type(weight) for weight in json.loads(result)] == [int] * 640
    except (ValueError, TypeError):
        return False


def average_on_network(node, models, trim):
    done = node.run_script(AVERAGE, models, arguments=[str(trim)], budget=500)
    if done.exit_code:
        raise SystemExit(done.errors)
    return done.output


def average_here(models, trim):
    return subprocess.check_output([sys.executable, "-c", AVERAGE, str(trim)], input=models)


def learn(node, average, trim):
    model = EMPTY
    for _ in range(ROUNDS):
        tasks = [node.submit(f"train-{owner}", model) for owner in range(OWNERS)]
        models = [json.loads(node.wait(task, accept=is_model)) for task in tasks]
        model = average(json.dumps(models).encode(), trim)
    return np.reshape(json.loads(model), (64, 10))


def main():
    with owners(OWNERS, offer, "train") as node:
        average = partial(average_on_network, node)
        if count_sellers(node, "python") < SCRIPT_SELLERS:
            print(f"The buyer averages: a checked task needs {SCRIPT_SELLERS} sellers of `python`.")
            average = average_here
        for name, trim in (("plain mean", 0), ("trimmed mean", POISONERS)):
            read = (IMAGES[1::2] @ learn(node, average, trim)).argmax(axis=1)  # no owner has these
            print(f"{name}: {(read == DIGITS[1::2]).mean():.1%} right")


if __name__ == "__main__":
    main()
