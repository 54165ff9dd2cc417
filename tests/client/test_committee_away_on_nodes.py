"""Requests say whom they wait for while the founder is off, and go on when it returns."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import trio

from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.sites import Loopback
from devnet.processes import NodeProcess, stop_all
from node.machine.installation import make_command
from tests.system.network import wait_until

NAMES = "ann", "bob", "cy"
NOTICE = "waiting for the committee"
AUCTION = {
    "kind": "vickrey",
    "direction": "forward",
    "lots": [{"name": "lamp", "limit": 1}],
    "cap": 10,
    "bid_ms": 600_000,
    "reveal_ms": 600_000,
}
SELLER = """
import pathlib, sys, time
gate = pathlib.Path(sys.stdin.read() or ".")
while gate.suffix == ".gate" and not gate.exists():
    gate.with_suffix(".begun").touch()
    time.sleep(0.05)
print("done", end="")
"""


def test_requests_name_the_absent_founder_once_and_go_on_when_it_returns(tmp_path, caplog):
    owners = BenchOwners(tmp_path, NAMES, Loopback(NAMES))
    lab = owners.lab
    with ThreadPoolExecutor(16) as threads, closing(lab):
        owners.switch_on("ann", "--no-share")
        lab.wait_trading("ann")
        for name in ("bob", "cy"):
            lab.start(
                name, "join", owners.invite("ann"), "--no-share", *owners.site.list_options(name)
            )
        for name in ("bob", "cy"):
            lab.wait_trading(name)
        ann, cy = (lab.type(name, "id")["peer_id"] for name in ("ann", "cy"))
        lab.type("cy", "stake", "bond", "1000")
        script = tmp_path / "seller.py"
        script.write_text(SELLER)
        command = f"{make_command('node.cli')[0]} {script}"
        lab.serve("cy", "--command", command, "--name", "job", "--jobs", "4")
        lab.wait_offer("bob", "job", cy)
        with lab.visit("bob") as node:
            node.owner.set_name(ann, "ann")
            node.call("job", "")
            task = node.submit("job", str(tmp_path / "task.gate"))
            wait_until((tmp_path / "task.begun").exists, "the task's start")
        lab.nodes.pop("ann").kill()

        def ask(request):
            with lab.visit("bob") as node:
                return request(node)

        async def transfer_async():
            async with lab.connect("bob") as node:
                return await node.transfer(cy, 2)

        def list_notices():
            return [each.getMessage() for each in caplog.records if NOTICE in each.getMessage()]

        call = threads.submit(ask, lambda node: node.call("job", str(tmp_path / "call.gate")))
        wait_until((tmp_path / "call.begun").exists, "the call's start")
        requests = [
            lambda node: node.run("job", "a"),
            lambda node: [done.result for done in node.map("job", ["b", "c"])],
            lambda node: node.submit("job", "d"),
            lambda node: node.wait(task),
            lambda node: node.open_auction(AUCTION),
            lambda node: node.polls.open("Lunch?"),
            lambda node: node.transfer(cy, 1),
        ]
        waiting = [threads.submit(ask, request) for request in requests]
        waiting.append(threads.submit(trio.run, transfer_async))
        wait_until(
            lambda: len(list_notices()) >= len(waiting) or any(each.done() for each in waiting),
            "a notice for each request",
        )
        assert [each.result() for each in waiting if each.done()] == []
        words = ["stake", "transfer", cy, "3", "--home", str(tmp_path / "bob")]
        typed = NodeProcess("transfer", [*make_command("node.cli"), *words], tmp_path / "typed.log")
        typed.start()
        try:
            wait_until(lambda: NOTICE in typed.log_path.read_text(), "the command's notice")
            (tmp_path / "call.gate").touch()
            assert call.result() == b"done"
            assert not any(each.done() for each in waiting)

            owners.switch_on("ann")
            (tmp_path / "task.gate").touch()
            results = [each.result() for each in waiting]
            wait_until(lambda: not typed.is_running(), "the command's end")
        finally:
            stop_all([typed])
    assert results[:2] == [b"done", [b"done", b"done"]]
    assert results[3] == b"done"
    assert typed.exit_code == 0
    notices = [*list_notices(), *(x for x in typed.read_log_end().splitlines() if NOTICE in x)]
    assert len(notices) == len(waiting) + 1  # one each, and none for the call
    assert all("ann, the only node that keeps the ledger, is not connected" in x for x in notices)
