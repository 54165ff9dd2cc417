"""Seven owners keep their models and sell what these read: combined by vote, and stacked.

The committee counts the vote, which needs no known answers. Stacking buys each owner's answers, and
learns from images with known answers whom to believe about which digit. A node has one vote, so
with fewer than seven selling nodes the buyer counts the answers that it has bought.
"""

import needs  # noqa: F401
import numpy as np
from digits import AGENTS, look
from owners import count_sellers, owners
from sklearn.datasets import load_digits
from sklearn.linear_model import LogisticRegression

import econode

ASKED = 256


def offer(owner):
    def read(text: str) -> str:
        """The digit on each image: one a line, of 64 numbers from 0 to 16."""
        return "\n".join(map(str, look(owner, text.splitlines())))

    blank = b"0 " * 64
    return [
        econode.capability(read, name=f"digit-{owner}", sample=blank),
        econode.capability(read, name="digit", answers="0,1,2,3,4,5,6,7,8,9", sample=blank),
    ]


def vote(node, lines, said):
    """The majority's digit for each line. `said` has a row of answers for each owner."""
    if count_sellers(node, "digit") < AGENTS:
        print(f"The buyer counts the vote: the committee would need {AGENTS} nodes that vote.")
        return np.array([np.bincount(answers).argmax() for answers in said.T])
    voted = node.run("digit", "\n".join(lines), questions=len(lines), votes=AGENTS, budget=2000)
    return np.array(voted.split(), int)


def main():
    images, digits = load_digits(return_X_y=True)
    chosen = np.random.default_rng(0).permutation(range(1, len(images), 2))  # no owner knows these
    lines = [" ".join(map(str, image)) for image in images[chosen].astype(int)]
    truth, known = np.split(digits[chosen], [ASKED])

    with owners(AGENTS, offer, "digit") as node:
        tasks = [node.submit(f"digit-{n}", "\n".join(lines), budget=500) for n in range(AGENTS)]
        said = np.array([node.wait(task).split() for task in tasks], int)
        voted = vote(node, lines[:ASKED], said[:, :ASKED])

    features = np.hstack(np.eye(10)[said])  # for each image: who said which digit
    stacked = LogisticRegression().fit(features[ASKED:], known).predict(features[:ASKED])
    print(f"best alone: {(said[:, :ASKED] == truth).mean(axis=1).max():.1%} right")
    print(f"by vote: {(voted == truth).mean():.1%} right")
    print(f"stacked: {(stacked == truth).mean():.1%} right")


if __name__ == "__main__":
    main()
