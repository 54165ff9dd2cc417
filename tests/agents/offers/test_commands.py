"""What `econode serve` refuses before it offers anything. The rest: test_serve_on_nodes.py."""

import sys
from pathlib import Path

import pytest

SERVER = Path(__file__).parents[1] / "serving" / "mcp_server.py"


@pytest.mark.full
@pytest.mark.parametrize(
    ("arguments", "code", "cause"),
    [
        ((), 2, "give one of these"),
        (("json:loads", "--command", "wc"), 2, "give one of these"),
        (("--command", "wc -w"), 2, "--name"),
        (("json:loads", "--verification", "judged"), 2, "--judge"),
        (
            ("json:loads", "--verification", "sure"),
            1,
            "'accepted', 'votes')",
        ),
        (("json:loads", "--answers", "yes"), 1, "give number, text, or 2 to 64 different words"),
        (
            ("json:loads", "--answers", "a,b", "--verification", "exact"),
            1,
            "applies only to verification by votes",
        ),
        (("json:loads", "--name", "Words"), 1, "use 1 to 64 of a-z 0-9"),
        (("json:lods",), 1, "did you mean loads?"),
        (("json:loads",), 1, "JSONDecodeError: Expecting value"),
        (("json:loads", "--sample", "no-such-file"), 1, "input file: No such file"),
        (("--command", "no-such-program -x", "--name", "x"), 1, "there is no program"),
        (("--command", "wc '", "--name", "x"), 1, "No closing quotation"),
        (("--command", "false", "--name", "x"), 1, "exit code 1"),
        (
            ("--command", "date +%N", "--name", "x", "--verification", "exact"),
            1,
            "two different results",
        ),
        (("json:loads", "--tool", "add"), 2, "--mcp"),
        (("--mcp", "no-such-server"), 1, "there is no program"),
        (("json:loads", "--limit", "wall=3"), 1, "the keys are wall_s, cpu_s"),
        (("json:loads", "--limit", "wall_s=soon"), 1, "wall_s"),
        (("json:loads", "--limit", "memory_bytes=8"), 1, "at least 16 MiB"),
        (("--mcp", "true", "--limit", "cpu_s=5"), 1, "cannot be enforced for a server"),
        (("--command", "sleep 9", "--name", "x", "--limit", "wall_s=0.2"), 1, "--limit wall_s="),
        (("--mcp", "true"), 1, "no MCP server answers"),
        (("--mcp", f"{sys.executable} {SERVER}"), 1, "choose one; its tools are: shout, add"),
        (
            ("--mcp", f"{sys.executable} {SERVER}", "--tool", "sub"),
            1,
            "the MCP server has no tool sub",
        ),
        (
            ("--mcp", f"{sys.executable} {SERVER}", "--tool", "add", "--sample", str(SERVER)),
            1,
            "a JSON object with a, b",
        ),
        (("--a2a", "ftp://127.0.0.1/"), 1, "is not an http:// or https:// URL"),
        (("--a2a", "ftp://127.0.0.1/", "--judge", "x"), 2, "cannot have a judge"),
        (("--a2a", "ftp://127.0.0.1/", "--limit", "cpu_s=5"), 1, "cannot be enforced"),
        (("--http", "ftp://127.0.0.1/", "--name", "x"), 1, "is not an http:// or https:// URL"),
    ],
)
def test_what_cannot_be_offered_is_said_and_not_offered(running, arguments, code, cause):
    done = running.run("serve", *arguments)
    assert (done.code, done.out) == (code, "")
    assert cause in " ".join(done.err.split())


def test_the_node_must_run(founder):
    error = founder.fail("not-running", "serve", "json:loads")
    assert "econode up" in error["remedy"]
