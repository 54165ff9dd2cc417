"""Three owners' language models answer a question; as a panel they score all answers, unnamed.

    python best_answer.py "Why is the sky blue?" MODEL@URL MODEL@URL MODEL@URL

A URL takes OpenAI's chat completions. Without any, stand_in.py answers. Scores are sealed
until all are given, and the median counts: no owner lifts its own answer above both others' scores.
"""

import json
import re
import sys
from functools import partial

import httpx
import stand_in
from owners import owners

import econode

RUBRIC = "Score this answer to this question from 0 to 100. Reply with the number alone.\n"
SLOW = {"seconds": 600, "lease_ms": 240_000}


def offer(models, owner):
    model, _, url = models[owner].partition("@")

    def answer(prompt: str) -> str:
        """What a language model replies."""
        asked = {"model": model, "messages": [{"role": "user", "content": prompt}]}
        reply = httpx.post(url, json=asked, timeout=60).raise_for_status()
        return reply.json()["choices"][0]["message"]["content"]

    def score(cases: str) -> str:
        """0 to 100 for each line, a JSON object with `question` and `answer`."""
        found = [re.search(r"\b(100|\d\d?)\b", answer(RUBRIC + x)) for x in cases.splitlines()]
        if not all(found):
            raise ValueError(f"{model} gave no score")
        return "\n".join(each[0] for each in found)

    sample = b'{"question": "What is 1 + 1?", "answer": "2"}'
    return [
        econode.capability(answer, name=f"answer-{owner}"),
        econode.capability(score, answers="number:20", sample=sample),  # within 20 is agreement
    ]


def main(question="Why is the sky blue?", *models):
    if not models:
        print("No language model was named: a scripted stand-in answers and scores.")
        models = stand_in.start()
    count = len(models)
    if count < 3 or not all("@http" in model for model in models):
        raise SystemExit("give the question in quotes, then MODEL@URL three times or more")
    with owners(count, partial(offer, models)), econode.connect() as node:
        tasks = [node.submit(f"answer-{owner}", question, **SLOW) for owner in range(count)]
        answers = [node.wait(task).decode() for task in tasks]
        cases = "\n".join(json.dumps({"question": question, "answer": each}) for each in answers)
        scores = node.run("score", cases, questions=count, votes=count, budget=100 * count, **SLOW)
    ranked = zip(map(float, scores.split()), models, answers, strict=True)
    for points, model, answer in sorted(ranked, reverse=True):
        print(f"{points:3.0f} {model.partition('@')[0]}: {answer!r}")


if __name__ == "__main__":
    main(*sys.argv[1:])
