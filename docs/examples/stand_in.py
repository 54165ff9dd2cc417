"""No language model: a script that stands in for three behind HTTP, for best_answer.py.

Each has one answer to everything, and scores by length; `vain` likes its own answer alone.
"""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ANSWERS = {
    "curt": "Because of the air.",
    "thorough": "Air scatters short waves more than long ones, so blue light comes from all sides.",
    "vain": "Trust me.",
}


def reply(model, prompt):
    if not prompt.startswith("Score this answer"):
        return ANSWERS[model]
    answer = json.loads(prompt.partition("\n")[2])["answer"]
    return str(100 * (answer == ANSWERS[model]) if model == "vain" else min(100, len(answer)))


class Chat(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        text = reply(asked["model"], asked["messages"][-1]["content"])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"choices": [{"message": {"content": text}}]}).encode())

    def log_message(self, *_):
        """Quiet."""


def start():
    """MODEL@URL of each. They answer until this program ends."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Chat)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return [f"{model}@http://127.0.0.1:{server.server_port}/" for model in ANSWERS]
