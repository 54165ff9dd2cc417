"""Three agents each see a third of an image. They answer, read all reasons, and answer again.

A reason names the digits that an agent finds possible, with their chances. Answers are sealed, so
no agent reads another's early. Each is paid its price whatever it says: paying for agreement in the
second round would reward copying.
"""

import json
from statistics import mode

import needs  # noqa: F401
import numpy as np
from owners import owners
from sklearn.datasets import load_digits
from sklearn.linear_model import LogisticRegression

import econode

AGENTS, DOUBT = 3, 0.02  # the chance of a digit that a reason does not name
IMAGES, DIGITS = load_digits(return_X_y=True)
ASKED = range(1, len(IMAGES), 2)  # no agent has learnt from these


def offer(agent):
    pixels = np.array_split(IMAGES / 16, AGENTS, axis=1)[agent]
    model = LogisticRegression(max_iter=500).fit(pixels[::2], DIGITS[::2])

    def consider(image, reasons):
        chances = model.predict_proba(pixels[[image]])[0]
        own = {int(digit): round(chances[digit], 2) for digit in chances.argsort()[-3:]}
        for reason in reasons:
            chances *= [max(DOUBT, reason.get(str(digit), 0)) for digit in range(10)]
        return {"answer": int(chances.argmax()), "reason": own}

    def answer(cases: str) -> str:
        """An answer and its reason for each pair of an image's number and others' reasons."""
        return json.dumps([consider(*case) for case in json.loads(cases)])

    return [econode.capability(answer, name=f"agent-{agent}", sample=b"[[0, []]]")]


def ask(node, before):
    """What each agent says, having read what the others said `before`."""
    tasks = []
    for agent in range(AGENTS):
        others = before[:agent] + before[agent + 1 :]
        cases = [(image, [x[n]["reason"] for x in others]) for n, image in enumerate(ASKED)]
        tasks.append(node.submit(f"agent-{agent}", json.dumps(cases), sealed=True))
    return [json.loads(node.wait(task)) for task in tasks]


def main():
    with owners(AGENTS, offer, "agent") as node:
        said = []
        for name in ("first answers", "after reading the reasons"):
            said = ask(node, said)
            voted = [mode(each["answer"] for each in case) for case in zip(*said, strict=True)]
            print(f"{name}: the majority is {np.mean(DIGITS[ASKED] == voted):.1%} right")


if __name__ == "__main__":
    main()
