"""A server of a toy model, whose probabilities depend on its weights and on all text before."""

import io
import json
import math
import random
from types import SimpleNamespace

from tests.models.reporting import report
from tests.models.servers import Plain

WORDS = [f" {a}{b}" for a in "bdklmnprst" for b in ("an", "el", "ir", "os", "un", "al")]
LOGPROBS = [math.log(0.7 * 0.3**rank) for rank in range(20)]
LENGTH = 24


class Toy(Plain):
    """The server has `habits` by model: its `weights`, a fixed `answer`, and some switches."""

    def v1_chat_completions(self):
        asked, habits = self.asked, self.server.habits.get(self.asked["model"], {})
        self.server.seen.append(asked)
        if asked.get("logprobs") and habits.get("rejects_logprobs"):
            self.fail(habits["rejects_logprobs"], "logprobs are not supported")
            return
        if "fails" in habits:
            self.fail(habits["fails"], "this prompt is refused")
            return
        tokens = list(report(habits.get("reports", ""), asked, self.write(habits)))
        text = "".join(token["token"] for token in tokens)
        if "answer" in habits:
            tokens, text = [], habits["answer"](asked)
        has_logprobs = asked.get("logprobs") and not habits.get("withholds_logprobs")
        head = {"id": "one", "created": 1, "model": asked["model"]}
        usage = self.count(len(str(self.list_messages(habits)).split()), max(1, len(tokens)), 0)
        if not asked.get("stream"):
            choice = {"index": 0, "message": {"role": "assistant", "content": text}}
            choice["logprobs"] = {"content": tokens} if has_logprobs else None
            self.send(head | {"choices": [choice | {"finish_reason": "stop"}]} | usage)
            return
        self.begin()
        for token in tokens or [{"token": text}]:
            logprobs = {"content": [token]} if has_logprobs else None
            delta = {"index": 0, "delta": {"content": token["token"]}, "logprobs": logprobs}
            self.event(head | {"choices": [delta]})
        self.event(head | {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]} | usage)
        self.wfile.write(b"data: [DONE]\n\n")

    def list_messages(self, habits):
        messages = self.asked["messages"]
        is_added = "system" in habits and messages[0]["role"] != "system"
        return (
            [{"role": "system", "content": habits["system"]}, *messages] if is_added else messages
        )

    def write(self, habits):
        *prompt, last = self.list_messages(habits)
        is_begun = last["role"] == "assistant"
        text = last["content"] if is_begun and not habits.get("cannot_continue") else ""
        prompt += [] if is_begun else [last]
        temperature = self.asked.get("temperature", 1)
        for _ in range(min(self.asked.get("max_tokens") or LENGTH, LENGTH)):
            top = random.Random(f"{habits.get('weights')}{prompt}{text}").sample(WORDS, 20)
            entries = [{"token": x, "logprob": y} for x, y in zip(top, LOGPROBS, strict=True)]
            odds = [math.exp(x / (temperature or 0.01)) for x in LOGPROBS]
            (chosen,) = random.choices(entries, odds)
            text += chosen["token"]
            yield chosen | {"top_logprobs": entries}


def answer_directly(habits, asked):
    """A toy's lines for a request, and the tokens of its prompt, without any socket."""
    toy, lines = Toy.__new__(Toy), []
    toy.server = SimpleNamespace(habits={asked["model"]: habits}, seen=[])
    toy.asked, toy.wfile, toy.begin = asked, io.BytesIO(), lambda: None
    toy.send = toy.event = lines.append
    toy.v1_chat_completions()
    return [json.dumps(line).encode() for line in lines], lines[-1]["usage"]["prompt_tokens"]
