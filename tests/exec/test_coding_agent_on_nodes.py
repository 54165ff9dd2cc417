"""Codex, driven by a scripted model, repairs a project through the MCP tools."""

import json
import os
import shutil
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import tomlkit

from tests.exec.test_on_nodes import lab, user  # noqa: F401
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401

# ruff: noqa: F811 (the fixtures `lab` and `user`)
RUN = {"namespace": "mcp__econode", "name": "run_command"}
TEST = RUN, {"command": "python test_sums.py"}
STEPS = [
    TEST,
    ({"name": "exec_command"}, {"cmd": "sed -i s/-/+/ sums.py"}),
    TEST,
    (RUN, {"command": "sleep 999", "cores": 4}),
    TEST,
]


class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        seen = [str(x["output"]) for x in asked["input"] if x["type"] == "function_call_output"]
        self.server.seen = seen
        item = {"type": "message", "role": "assistant", "content": []}
        if len(seen) < len(STEPS):
            tool, arguments = STEPS[len(seen)]
            item = tool | {"type": "function_call", "arguments": json.dumps(arguments)}
            item["call_id"] = f"call{len(seen)}"
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.end_headers()
        for event in (
            {"type": "response.output_item.done", "item": item},
            {"type": "response.completed", "response": {"id": f"response{len(seen)}"}},
        ):
            self.wfile.write(f"data: {json.dumps(event)}\n\n".encode())


@pytest.mark.full
@pytest.mark.timeout(1_200)
@pytest.mark.skipif(
    not shutil.which("codex") or [name for _, name in socket.if_nameindex()] != ["lo"],
    reason="only with codex on PATH, and no interface but loopback",
)
def test_codex_sees_a_test_fail_and_pass_and_stops_at_its_limit(lab, user, tmp_path):
    (user.folder / "sums.py").write_text("def add(a, b): return a - b")
    (user.folder / "test_sums.py").write_text(
        "import sums; assert sums.add(2, 3) == 5; print('ok')"
    )
    token = lab.type("buyer", "token", "new", "agent", "--may", "trade", "--spend", "2")
    user.variables["ECONODE_TOKEN"] = token["secret"]
    printed, _ = user.type(
        "mcp", "--print-config", "--folder", ".", "--partner", lab.peer_ids["seller"]
    )
    server = json.loads(printed)["mcpServers"]["econode"]
    server |= {"required": True, "startup_timeout_sec": 120}
    with HTTPServer(("127.0.0.1", 0), Model) as model:
        threading.Thread(target=model.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{model.server_port}/v1"
        settings = {
            "model": "scripted",
            "model_provider": "scripted",
            "check_for_update_on_startup": False,
            "sandbox_mode": "workspace-write",
            "analytics": {"enabled": False},
            "model_providers": {"scripted": {"name": "Scripted", "base_url": url}},
            "mcp_servers": {"econode": server | {"default_tools_approval_mode": "approve"}},
        }
        (tmp_path / "config.toml").write_text(tomlkit.dumps(settings))
        words = ["codex", "exec", "--skip-git-repo-check", "Make the test pass."]
        variables = os.environ | {"CODEX_HOME": str(tmp_path)}
        try:
            subprocess.run(words, cwd=user.folder, env=variables, input=b"", check=True)
        finally:
            model.shutdown()
    failed, _, passed, stopped, refused = model.seen
    assert ('"exit_code":1' in failed, "AssertionError" in failed) == (True, True), failed
    assert '"exit_code":0' in passed, model.seen
    assert ("limit" in stopped, "limit" in refused, "exit_code" in refused) == (True, True, False)
    assert lab.type("buyer", "token", "list")["tokens"][0]["spent"] == 2
