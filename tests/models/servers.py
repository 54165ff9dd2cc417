"""Scripted servers with the habits of llama.cpp, Ollama, vLLM and SGLang.

The model repeats the words of the last message, one token each. Each server reports usage, cached
tokens and errors in its own way, and has its own routes for contexts, ranking and counting.
"""

import json
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle, islice, takewhile

CONTEXT, OWNERS_LIMIT = 40_960, 20


def list_words(value):
    if isinstance(value, dict):
        return list_words(value.get("content") or value.get("text"))
    if isinstance(value, list):
        return [word for each in value for word in list_words(each)]
    return str(value or "").split()


class Plain(BaseHTTPRequestHandler):
    """The habits that all four share."""

    disable_nagle_algorithm = True
    owner, repeats_usage = "owner", False

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self):
        if self.server.is_loading:
            self.fail(503, "Loading model")
        elif self.path == "/v1/models":
            about = {"object": "model", "created": 1, "owned_by": self.owner, **self.describe()}
            self.send({"object": "list", "data": [{"id": x, **about} for x in self.server.models]})
        else:
            self.route()

    def do_POST(self):
        self.asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.last = self.asked
        if self.server.is_loading:
            self.fail(503, "Loading model")
        elif self.server.script is not None and self.asked:
            self.server.script(self)
        else:
            self.route()

    def route(self):
        name = self.path.strip("/").replace("/", "_").replace("-", "_")
        getattr(self, name, lambda: self.fail(404, "Not Found"))()

    def describe(self):
        return {}

    def send(self, document, status=200):
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def begin(self):
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.end_headers()

    def event(self, document):
        self.wfile.write(b"data: %s\n\n" % json.dumps(document).encode())

    def fail(self, status, message, **more):
        self.send({"error": {"message": message, "type": "error", "code": status} | more}, status)

    def reject_long(self, count):
        self.fail(400, f"This model's maximum context length is {CONTEXT} tokens, got {count}")

    def reject_picture(self):
        self.fail(400, "the model is not a multimodal model")

    def count(self, prompt, written, cached):
        """The fields that report usage."""
        counts = {"prompt_tokens": prompt, "completion_tokens": written}
        details = {"prompt_tokens_details": {"cached_tokens": cached} if cached else None}
        return {"usage": counts | {"total_tokens": prompt + written} | details}

    def v1_embeddings(self):
        texts = self.asked["input"]
        texts = [texts] if isinstance(texts, str) else texts
        vectors = ([text.count("cat") + 0.0, len(text) / 100] for text in texts)
        data = [{"object": "embedding", "index": n, "embedding": x} for n, x in enumerate(vectors)]
        usage = dict.fromkeys(("prompt_tokens", "total_tokens"), len(list_words(texts)))
        self.send({"object": "list", "model": self.asked["model"], "data": data, "usage": usage})

    def score(self):
        found = enumerate(text.count("cat") + 0.0 for text in self.asked["documents"])
        return sorted(found, key=lambda each: -each[1])

    def v1_completions(self):
        self.complete([self.asked["prompt"]], "text_completion")

    def v1_chat_completions(self):
        if "image_url" in json.dumps(self.asked["messages"]):
            self.reject_picture()
        else:
            self.complete(self.asked["messages"], "chat.completion")

    def complete(self, messages, kind):
        asked, prompt = self.asked, list_words(messages)
        if len(prompt) > CONTEXT:
            self.reject_long(len(prompt))
            return
        equal = (one == other for one, other in zip(prompt, self.server.cache, strict=False))
        cached, self.server.cache = sum(takewhile(bool, equal)), prompt
        said = list_words(messages[-1])
        limit = asked.get("max_completion_tokens") or asked.get("max_tokens") or OWNERS_LIMIT
        count = min(limit, 10**6 if asked.get("ignore_eos") else len(said))
        tokens = [f" {word}" for word in islice(cycle(said), count)]
        finish, deltas = "length" if count == limit else "stop", [{"content": x} for x in tokens]
        whole = {"content": "".join(tokens)}
        if asked.get("tools") and messages[-1]["role"] != "tool":
            finish, (whole, deltas) = "tool_calls", call_tool(asked["tools"][-1], said)
        head = {"id": "one", "object": kind, "created": 1, "model": asked["model"]}
        choices = range(asked.get("n") or 1)
        if asked.get("stream"):
            self.stream(head, choices, deltas, finish, (len(prompt), count, cached))
            return
        message = {"message": {"role": "assistant", **whole}}
        body = message if "chat" in kind else {"text": whole["content"]}
        counted = count * (1 if self.repeats_usage else len(choices))
        answers = [{"index": index, **body, "finish_reason": finish} for index in choices]
        self.send(head | {"choices": answers} | self.count(len(prompt), counted, cached))

    def stream(self, head, choices, deltas, finish, counts):
        def send(index, delta, reason=None):
            body = {"delta": delta} if is_chat else {"text": delta.get("content", "")}
            self.event(running | {"choices": [{"index": index, **body, "finish_reason": reason}]})

        is_chat, (prompt, count, cached) = "chat" in head["object"], counts
        head |= {"object": "chat.completion.chunk"} if is_chat else {}
        running = head | self.count_running(is_chat)
        wants_usage = (self.asked.get("stream_options") or {}).get("include_usage")
        self.begin()
        for index in choices:
            for delta in [{"role": "assistant"}] * is_chat + deltas:
                send(index, delta)
            send(index, {}, finish)
            if wants_usage and (self.repeats_usage or index == choices[-1]):
                counted = count * (1 if self.repeats_usage else len(choices))
                self.event(head | {"choices": []} | self.count(prompt, counted, cached))
        self.wfile.write(b"data: [DONE]\n\n")

    def count_running(self, is_chat):
        return {}


def call_tool(tool, words):
    """A whole message and its deltas. The arguments come in more events than they have tokens."""
    function = tool["function"]
    arguments = json.dumps(
        dict.fromkeys(function["parameters"].get("required", ()), " ".join(words))
    )
    call = {"id": "call_1", "type": "function"}
    whole = call | {"function": {"name": function["name"], "arguments": arguments}}
    first = call | {"index": 0, "function": {"name": function["name"], "arguments": ""}}
    pieces = [first, *({"index": 0, "function": {"arguments": letter}} for letter in arguments)]
    return {"content": None, "tool_calls": [whole]}, [{"tool_calls": [each]} for each in pieces]


class WithMessages(Plain):
    """A server with its own route for Anthropic's API. It skips content other than text."""

    counts_first = False

    def v1_messages(self):
        asked = self.asked
        if "messages" not in asked:
            self.fail(500 if self.counts_first else 400, "'messages' is required")
            return
        prompt = list_words([asked.get("system"), asked["messages"]])
        if len(prompt) > CONTEXT:
            self.reject_long(len(prompt))
            return
        last = asked["messages"][-1]
        said = list_words(last)[: asked["max_tokens"]]
        reason = "max_tokens" if len(said) == asked["max_tokens"] else "end_turn"
        start = {"type": "text", "text": ""}
        deltas = [{"type": "text_delta", "text": f" {word}"} for word in said]
        block = start | {"text": "".join(each["text"] for each in deltas)}
        if asked.get("tools") and "tool_result" not in json.dumps(last):
            tool = asked["tools"][-1]
            arguments = dict.fromkeys(tool["input_schema"]["required"], " ".join(said))
            reason = "tool_use"
            start = {"type": "tool_use", "id": "call_1", "name": tool["name"]}
            deltas = [
                {"type": "input_json_delta", "partial_json": x} for x in json.dumps(arguments)
            ]
            block = start | {"input": arguments}
        inputs = {"input_tokens": len(prompt)}
        if self.counts_first:
            inputs = {"input_tokens": len(prompt) - 1, "cache_read_input_tokens": 1}
        outputs = {"output_tokens": len(said)}
        head = {"id": "native", "type": "message", "role": "assistant", "model": asked["model"]}
        if not asked.get("stream"):
            self.send(head | {"content": [block], "stop_reason": reason, "usage": inputs | outputs})
            return
        first = (inputs if self.counts_first else {"input_tokens": 1}) | {"output_tokens": 0}
        self.begin()
        self.event({"type": "message_start", "message": head | {"content": [], "usage": first}})
        self.event({"type": "content_block_start", "index": 0, "content_block": start})
        for delta in deltas:
            self.event({"type": "content_block_delta", "index": 0, "delta": delta})
        self.event({"type": "content_block_stop", "index": 0})
        usage = outputs if self.counts_first else inputs | outputs
        self.event({"type": "message_delta", "delta": {"stop_reason": reason}, "usage": usage})
        self.event({"type": "message_stop"})


class LlamaCpp(WithMessages):
    counts_first = True
    owner, repeats_usage = "llamacpp", True

    def props(self):
        self.send({"default_generation_settings": {"n_ctx": CONTEXT}, "total_slots": 2})

    def reject_long(self, count):
        more = {"type": "exceed_context_size_error", "n_prompt_tokens": count, "n_ctx": CONTEXT}
        self.fail(400, f"request ({count} tokens) exceeds the available context size", **more)

    def reject_picture(self):
        self.fail(
            500, "image input is not supported - hint: provide the mmproj", type="server_error"
        )

    def count(self, prompt, written, cached):
        usage = super().count(prompt, written, cached)["usage"]
        usage["prompt_tokens_details"] = {"cached_tokens": cached}
        return {"usage": usage, "timings": {"cache_n": cached, "predicted_n": written}}

    def apply_template(self):
        self.send({"prompt": " ".join(list_words(self.asked["messages"]))})

    def tokenize(self):
        self.send({"tokens": [1] * len(list_words(self.asked.get("content")))})

    def v1_rerank(self):
        results = [{"index": index, "relevance_score": score} for index, score in self.score()]
        usage = dict.fromkeys(("prompt_tokens", "total_tokens"), 9)
        self.send({"results": results[: self.asked.get("top_n")], "usage": usage})


class Ollama(WithMessages):
    owner = "library"

    def api_tags(self):
        self.send({"models": [{"name": each} for each in self.server.models]})

    def api_ps(self):
        self.send({"models": [{"name": x, "context_length": CONTEXT} for x in self.server.models]})

    def fail(self, status, message, **more):
        super().fail(status, message, type="api_error", param=None, code=None)

    def reject_picture(self):
        self.fail(500, "this model is missing data required for image input")

    def count(self, prompt, written, cached):
        return {
            "usage": {
                k: v for k, v in super().count(prompt, written, 0)["usage"].items() if v is not None
            }
        }

    def count_running(self, is_chat):
        return {} if is_chat else self.count(0, 0, 0)


class Vllm(Plain):
    owner = "vllm"

    def describe(self):
        return {"max_model_len": CONTEXT}

    def fail(self, status, message, **more):
        super().fail(status, message, type="BadRequestError", param="input_tokens")

    def tokenize(self):
        count = len(list_words(self.asked["messages"]))
        self.send({"count": count, "tokens": [1] * count})

    def v1_rerank(self):
        results = [{"index": index, "relevance_score": score} for index, score in self.score()]
        self.send({"results": results[: self.asked.get("top_n")], "usage": {"total_tokens": 9}})


class Sglang(Plain):
    owner = "sglang"

    def describe(self):
        return {"max_model_len": CONTEXT}

    def fail(self, status, message, **more):
        error = {"object": "error", "message": message, "type": "BadRequestError", "code": status}
        self.send(error, status)

    def count_running(self, is_chat):
        return {"usage": None}

    def v1_rerank(self):
        self.send([{"score": score, "document": "", "index": at} for at, score in self.score()])


class Server(ThreadingHTTPServer):
    """`script`, if set, answers each POST. `last` is the latest body."""

    request_queue_size = 64

    def __init__(self, kind, models, port):
        super().__init__(("127.0.0.1", port), kind)
        self.models, self.cache, self.last = list(models), [], None
        self.script, self.is_loading = None, False
        self.url = f"http://127.0.0.1:{self.server_port}/v1"


@contextmanager
def serving(kind, *models, port=0):
    with Server(kind, models, port) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
