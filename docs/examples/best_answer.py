"""Three owners' language models answer a question; as a panel they score all answers, unnamed.

    python best_answer.py "Why is the sky blue?" MODEL@URL MODEL@URL MODEL@URL

A URL takes OpenAI's chat completions. Without any, stand_in.py answers. Scores are sealed
until all are given, and the median counts: no owner lifts its own answer above both others' scores.
A node has one vote, so if owners share a node, the buyer asks each for scores and takes the median.
"""

import json
import re
from functools import partial
from statistics import median_low

import httpx
import stand_in
from owners import ARGUMENTS, count_sellers, owners

import econode

RUBRIC = "Score this answer to this question from 0 to 100. Reply with the number alone.\n"
SLOW = {"seconds": 600, "lease_ms": 240_000}


def read_score(model, reply):
    found = re.search(r"\b(100|\d\d?)\b", reply)
    if not found:
        raise ValueError(f"{model} gave no score")
    return found[0]


def offer(models, owner):
    model, _, url = models[owner].partition("@")

    def answer(prompt: str) -> str:
        """What a language model replies."""
        asked = {"model": model, "messages": [{"role": "user", "content": prompt}]}
        reply = httpx.post(url, json=asked, timeout=60).raise_for_status()
        return reply.json()["choices"][0]["message"]["content"]

    def score(cases: str) -> str:
        """0 to 100 for each line, a JSON object with `question` and `answer`."""
        return "\n".join(read_score(model, answer(RUBRIC + x)) for x in cases.splitlines())

    sample = b'{"question": "What is 1 + 1?", "answer": "2"}'
    return [
        econode.capability(answer, name=f"answer-{owner}"),
        econode.capability(score, answers="number:20", sample=sample),  # within 20 is agreement
    ]


def judge(node, models, cases):
    """The median of the models' scores for each case."""
    count = len(models)
    if count_sellers(node, "score") >= count:
        terms = {"questions": count, "votes": count, "budget": 100 * count, **SLOW}
        return map(float, node.run("score", "\n".join(cases), **terms).split())
    print(f"The buyer takes the median: the committee would need {count} nodes that vote.")

    def ask(owner, case):
        reply = node.run(f"answer-{owner}", RUBRIC + case, **SLOW).decode()
        return float(read_score(models[owner], reply))

    return [median_low(ask(owner, case) for owner in range(count)) for case in cases]


def main(question="Why is the sky blue?", *models):
    if not models:
        print("No language model was named: a scripted stand-in answers and scores.")
        models = stand_in.start()
    count = len(models)
    if count < 3 or not all("@http" in model for model in models):
        raise SystemExit("give the question in quotes, then MODEL@URL three times or more")
    with owners(count, partial(offer, models), "answer") as node:
        tasks = [node.submit(f"answer-{owner}", question, **SLOW) for owner in range(count)]
        answers = [node.wait(task).decode() for task in tasks]
        cases = [json.dumps({"question": question, "answer": each}) for each in answers]
        scores = judge(node, models, cases)
    ranked = zip(scores, models, answers, strict=True)
    for points, model, answer in sorted(ranked, reverse=True):
        print(f"{points:3.0f} {model.partition('@')[0]}: {answer!r}")


if __name__ == "__main__":
    main(*ARGUMENTS)
