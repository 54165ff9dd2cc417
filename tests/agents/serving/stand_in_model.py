"""A model server for frameworks' clients. It calls the first tool, and repeats its answer."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ARGUMENTS = json.dumps({"city": "Paris"})


def _chat(request):
    last = request["messages"][-1]
    message = {"role": "assistant", "content": f"I hear: {last['content']}"}
    if request.get("tools") and last["role"] != "tool":
        function = {"name": request["tools"][0]["function"]["name"], "arguments": ARGUMENTS}
        message |= {"content": None}
        message["tool_calls"] = [{"id": "1", "type": "function", "function": function}]
    choice = {"index": 0, "message": message, "finish_reason": "stop"}
    return {"object": "chat.completion", "created": 1, "choices": [choice]}


def _respond(request):
    last = request["input"][-1]
    part = {"type": "output_text", "text": f"I hear: {last.get('output')}", "annotations": []}
    item = {"type": "message", "role": "assistant", "content": [part]}
    if request.get("tools") and "output" not in last:
        item = {"type": "function_call", "call_id": "1", "arguments": ARGUMENTS}
        item["name"] = request["tools"][0]["name"]
    item |= {"id": "1", "status": "completed"}
    return {"object": "response", "created_at": 1, "status": "completed", "output": [item]}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # a client keeps its connection, and so needs a lasting loop

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        answer = _respond(request) if self.path.endswith("/responses") else _chat(request)
        body = json.dumps(answer | {"id": "1", "model": request["model"]}).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextmanager
def serve_model():
    """Yields the server's base URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/v1"
        finally:
            server.shutdown()
