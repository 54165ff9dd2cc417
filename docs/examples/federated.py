"""Seven owners train one model without showing their images, and two of them poison it.

Nobody can check training on data that stays with its owner. The averaging is checked: a script in
integers that several agents run. Leaving out the highest and lowest values defeats the poisoners.
"""

import json

import numpy as np
from owners import owners
from sklearn.datasets import load_digits

import econode

OWNERS, POISONERS, ROUNDS = 7, 2, 3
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


def learn(node, trim):
    model = EMPTY
    for _ in range(ROUNDS):
        tasks = [node.submit(f"train-{owner}", model) for owner in range(OWNERS)]
        models = [json.loads(node.wait(task, accept=is_model)) for task in tasks]
        done = node.run_script(AVERAGE, json.dumps(models), arguments=[str(trim)], budget=500)
        if done.exit_code:
            raise SystemExit(done.errors)
        model = done.output
    return np.reshape(json.loads(model), (64, 10))


def main():
    with owners(OWNERS, offer), econode.connect() as node:
        for name, trim in (("plain mean", 0), ("trimmed mean", POISONERS)):
            read = (IMAGES[1::2] @ learn(node, trim)).argmax(axis=1)  # no owner has these
            print(f"{name}: {(read == DIGITS[1::2]).mean():.1%} right")


if __name__ == "__main__":
    main()
