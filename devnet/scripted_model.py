"""A scripted server with OpenAI's API, which stands in for a language model in tests and jobs.

It repeats the words of the last message, one token each. If a request has tools, it calls the
first with the message as every required argument, and then reports the tool's result. Run it with
`python -m devnet.scripted_model`, or in a thread with `serving`. `GET /counts` returns
`RequestCounts`.
"""

import argparse
import base64
import hashlib
import json
import select
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle, islice
from typing import Any

Json = dict[str, Any]
DIMENSIONS = 16


@dataclass
class ModelScript:
    """The server's behaviour, which may be changed while it runs.

    `first_ms` passes before the first token and `token_ms` before each later one. `tokens` fixes a
    response's length, unless `max_tokens` is less. Usage is reported `overcount` times too high. A
    request of more than `context_bytes`, or with `max_tokens` above `limit_max`, is rejected. If
    `finishes` is false, a stream ends cleanly after its first token.
    """

    models: tuple[str, ...] = ("scripted",)
    key: str | None = None
    first_ms: float = 0
    token_ms: float = 0
    tokens: int | None = None
    overcount: int = 1
    context_bytes: int = 1 << 30
    limit_max: int = 1 << 30
    finishes: bool = True
    knows_base64: bool = True
    slots: int = 1 << 20
    """Further requests queue. It is read once, when the server starts."""


@dataclass
class RequestCounts:
    """Counts of model requests (all, running, peak, and `cut` by the client) and of tokens sent."""

    requests: int = 0
    running: int = 0
    running_max: int = 0
    cut: int = 0
    tokens: int = 0


class ScriptedModel(ThreadingHTTPServer):
    """The server, on a loopback port. `last` is the body of the latest request."""

    request_queue_size = 1_024

    def __init__(self, script: ModelScript, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.script = script
        self.counts = RequestCounts()
        self.lock = threading.Lock()
        self.last: Json = {}
        self.slots = threading.Semaphore(script.slots)
        self.url = f"http://127.0.0.1:{self.server_address[1]}/v1"


@dataclass
class _Reply:
    """The tokens of an answer: text, or the arguments of a call of `tool`."""

    prompt_tokens: int
    tokens: list[str] = field(default_factory=list)
    finish: str = "stop"
    tool: str | None = None


def _read_text(content: Any) -> str:
    if isinstance(content, list):
        return " ".join(_read_text(x.get("text") if isinstance(x, dict) else x) for x in content)
    return "" if content is None else str(content)


def _compose(script: ModelScript, body: Json, is_chat: bool) -> _Reply:
    messages = body["messages"] if is_chat else [{"role": "user", "content": body["prompt"]}]
    texts = [_read_text(message.get("content")) for message in messages]
    reply = _Reply(sum(len(each.split()) for each in texts))
    text = texts[-1]
    if messages[-1]["role"] == "tool":
        text = f"The tool says: {text}"
    elif body.get("tools") and body.get("tool_choice") != "none":
        function = body["tools"][0]["function"]
        names = function.get("parameters", {}).get("required", ())
        arguments = json.dumps(dict.fromkeys(names, text))
        reply.tokens = [arguments[at : at + 8] for at in range(0, len(arguments), 8)]
        reply.finish, reply.tool = "tool_calls", function["name"]
        return reply
    elif body.get("response_format", {}).get("type", "text") != "text":
        text = json.dumps({"text": text})
    words = text.split() or ["nothing"]
    count = script.tokens or len(words)
    most = body.get("max_completion_tokens") or body.get("max_tokens") or count
    reply.finish = "length" if most < count else "stop"
    said = islice(cycle(words), min(count, most))
    reply.tokens = [f" {word}" if index else word for index, word in enumerate(said)]
    return reply


def _make_message(reply: _Reply, text: str, *, is_first: bool) -> Json:
    message: Json = {"role": "assistant"} if is_first else {}
    if reply.tool is None:
        return message | {"content": text}
    call: Json = {"index": 0, "function": {"arguments": text}}
    if is_first:
        call |= {"id": "call_0", "type": "function"}
        call["function"]["name"] = reply.tool
    return message | {"content": None, "tool_calls": [call]}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: ScriptedModel

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing."""

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        if self.path == "/counts":
            self._send(200, asdict(self.server.counts))
        elif not self._has_key():
            self._refuse(401, "invalid_api_key", "the key is wrong")
        elif self.path == "/v1/models":
            about = {"object": "model", "created": 0, "owned_by": "script"}
            models = [{"id": name, **about} for name in self.server.script.models]
            self._send(200, {"object": "list", "data": models})
        else:
            self._refuse(404, "not_found", f"no route {self.path}")

    def do_POST(self) -> None:
        data = self.rfile.read(int(self.headers.get("content-length", 0)))
        if not self._has_key():
            self._refuse(401, "invalid_api_key", "the key is wrong")
            return
        try:
            body = self.server.last = json.loads(data)
            if body["model"] not in self.server.script.models:
                self._refuse(404, "model_not_found", f"no model {body['model']}")
            elif len(data) > self.server.script.context_bytes:
                self._refuse(400, "context_length_exceeded", "the prompt is too long")
            elif (body.get("max_tokens") or 0) > self.server.script.limit_max:
                self._refuse(400, "invalid_request", "max_tokens is too large")
            elif self.path in ("/v1/embeddings", "/v1/chat/completions", "/v1/completions"):
                with self.server.slots, self._counting():
                    (self._embed if self.path == "/v1/embeddings" else self._complete)(body)
            else:
                self._refuse(404, "not_found", f"no route {self.path}")
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            self._refuse(400, "invalid_request", f"the request is malformed: {error!r}")

    def _has_key(self) -> bool:
        key = self.server.script.key
        return key is None or self.headers.get("authorization") == f"Bearer {key}"

    @contextmanager
    def _counting(self) -> Iterator[None]:
        counts = self.server.counts
        is_cut = False
        with self.server.lock:
            counts.requests += 1
            counts.running += 1
            counts.running_max = max(counts.running_max, counts.running)
        try:
            yield
        except ConnectionError:
            is_cut = self.close_connection = True
        finally:
            with self.server.lock:
                counts.running -= 1
                counts.cut += is_cut

    def _embed(self, body: Json) -> None:
        inputs = body["input"]
        is_one = isinstance(inputs, str) or isinstance(inputs[0], int)
        texts = [_read_text(each) for each in ([inputs] if is_one else inputs)]
        data = []
        for index, text in enumerate(texts):
            digest = hashlib.sha256(text.encode()).digest()
            vector: Any = [byte / 128 - 1 for byte in digest[:DIMENSIONS]]
            if body.get("encoding_format") == "base64" and self.server.script.knows_base64:
                vector = base64.b64encode(struct.pack(f"<{DIMENSIONS}f", *vector)).decode()
            data.append({"object": "embedding", "index": index, "embedding": vector})
        count = sum(len(text.split()) for text in texts) * self.server.script.overcount
        usage = {"prompt_tokens": count, "total_tokens": count}
        self._send(200, {"object": "list", "model": body["model"], "data": data, "usage": usage})

    def _complete(self, body: Json) -> None:
        script = self.server.script
        is_chat = "chat" in self.path
        reply = _compose(script, body, is_chat)
        read = reply.prompt_tokens * script.overcount
        written = len(reply.tokens) * script.overcount
        usage = {"prompt_tokens": read, "completion_tokens": written}
        usage["total_tokens"] = read + written
        kind = "chat.completion" if is_chat else "text_completion"
        head = {"id": "scripted-0", "object": kind, "created": 1, "model": body["model"]}
        if body.get("stream"):
            wants_usage = (body.get("stream_options") or {}).get("include_usage")
            head["object"] = f"{kind}.chunk" if is_chat else kind
            self._stream(head, reply, usage if wants_usage else None, is_chat)
            return
        text = "".join(self._generate(reply))
        said = {"message": _make_message(reply, text, is_first=True)} if is_chat else {"text": text}
        choice = {"index": 0, **said, "finish_reason": reply.finish}
        self._send(200, head | {"choices": [choice], "usage": usage})

    def _stream(self, head: Json, reply: _Reply, usage: Json | None, is_chat: bool) -> None:
        def send(said: Json, finish: str | None) -> None:
            choice = {"index": 0, **said, "finish_reason": finish}
            self._send_event(json.dumps(head | {"choices": [choice]}))

        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.send_header("transfer-encoding", "chunked")
        self.end_headers()
        for index, token in enumerate(self._generate(reply)):
            delta = _make_message(reply, token, is_first=not index)
            send({"delta": delta} if is_chat else {"text": token}, None)
            if not self.server.script.finishes:
                self.wfile.write(b"0\r\n\r\n")
                return
        send({"delta": {}} if is_chat else {"text": ""}, reply.finish)
        if usage:
            self._send_event(json.dumps(head | {"choices": [], "usage": usage}))
        self._send_event("[DONE]", end=b"0\r\n\r\n")

    def _generate(self, reply: _Reply) -> Iterator[str]:
        """Yield each token after its delay. Raises ConnectionError once the client has hung up."""
        script = self.server.script
        poll = select.poll()
        poll.register(self.connection, select.POLLIN)
        for index, token in enumerate(reply.tokens):
            if poll.poll(script.token_ms if index else script.first_ms):
                raise ConnectionResetError
            with self.server.lock:
                self.server.counts.tokens += 1
            yield token

    def _send_event(self, data: str, end: bytes = b"") -> None:
        event = f"data: {data}\n\n".encode()
        self.wfile.write(b"%x\r\n%s\r\n%s" % (len(event), event, end))

    def _send(self, status: int, body: Json) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def _refuse(self, status: int, code: str, message: str) -> None:
        error = {"message": message, "type": "invalid_request_error", "param": None, "code": code}
        self._send(status, {"error": error})


@contextmanager
def serving(script: ModelScript | None = None, port: int = 0) -> Iterator[ScriptedModel]:
    """Run the server in a thread."""
    with ScriptedModel(script or ModelScript(), port) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


def _main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=0)
    parser.add_argument("--model", action="append", dest="models")
    parser.add_argument("--key")
    parser.add_argument("--first-ms", type=float, default=0)
    parser.add_argument("--token-ms", type=float, default=0)
    parser.add_argument("--tokens", type=int)
    parser.add_argument("--slots", type=int, default=ModelScript.slots)
    parser.add_argument("--overcount", type=int, default=1)
    options = vars(parser.parse_args())
    port = options.pop("port")
    models = tuple(options.pop("models") or ModelScript.models)
    with ScriptedModel(ModelScript(models, **options), port) as server, suppress(KeyboardInterrupt):
        print(server.url, flush=True)
        server.serve_forever()


if __name__ == "__main__":
    _main()
