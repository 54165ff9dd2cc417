"""A graph of tasks on real nodes: it outlives kill -9 of an executor and of the node that walks it,
pays each task once, and gives a receipt that is checked without a node."""

import json

import msgspec
import pytest

import econode
from identity.errors import InvalidBytes
from node.home.folder import read_genesis
from protocols.extras.graphs import receipt as graph_receipt
from protocols.extras.graphs.receipt import GraphReceipt
from protocols.ledger.proofs.light import make_anchor
from tests.system.network import econode as run_command
from tests.system.network import wait_until


def write_graph(folder, lines):
    """Three levels, saved as some editors do: count each line, and each count, and all of them."""
    (folder / "lines.txt").write_text(
        "".join("word " * (n % 7 + 1) + f"{n}\n" for n in range(lines))
    )
    text = f"""\
name = "levels"
[step.words]
capability = "word-count"
file = "lines.txt"
each = "line"
most = {lines}
seconds = 300
retries = 3
[step.again]
capability = "word-count"
from = "words"
each = "output"
seconds = 300
retries = 3
[step.all]
capability = "word-count"
from = ["again", "words"]
seconds = 300
"""
    path = folder / "graph.toml"
    path.write_bytes(text.replace("\n", "\r\n").encode("utf-16"))
    return path


def list_opened(node):
    """Tasks that the node's account opened, with what each has cost."""
    page = node.ask("GET", "/v1/history/tasks", params={"mine": True, "limit": 200})
    return {task["id"]: task["paid"] for task in page["tasks"]}


def look(node, graph):
    """How far it is: its budget is the least that it can have, and never passed."""
    shown = node.graph(graph)
    assert shown["paid"] + shown["held"] <= shown["budget"]
    return shown


@pytest.mark.full
@pytest.mark.timeout(400)  # starts six processes, on a machine that may be busy
@pytest.mark.parametrize("lines", [6, 49])
def test_a_graph_outlives_kills_and_is_paid_once(network, tmp_path, lines):
    requester, executor = network.nodes[2], network.nodes[3]
    with econode.connect(requester.home.path) as node:
        before = list_opened(node)
        graph = node.submit_graph(write_graph(tmp_path, lines))
        wait_until(lambda: look(node, graph)["done"], "the first task done")
        executor.kill()
        requester.kill()
        requester.start()
        executor.start()
        look(node, graph)
        ended = node.wait_graph(graph)
        assert ended.results == {"all": b"%d" % (2 * lines)}
        shown = node.graph(graph)
        receipt = node.get_receipt(graph)
        opened = {id_: paid for id_, paid in list_opened(node).items() if id_ not in before}
    tasks = [task for step in shown["steps"] for task in step["tasks"]]
    assert len(tasks) == 2 * lines + 1
    assert len(opened) == sum(task["tries"] for task in tasks)
    assert {task["id"] for task in tasks} <= set(opened)
    assert sum(opened.values()) < ended.paid <= shown["budget"]
    check_receipt(requester, tmp_path, receipt, ended)


def check_receipt(node, folder, receipt, ended):
    (folder / "receipt.json").write_bytes(receipt)
    (folder / "result").write_bytes(ended.results["all"])
    files = (folder / "receipt.json", "--result", folder / "result")
    genesis = node.home.genesis_path
    done = run_command("proof", "verify", *files, "--genesis", genesis, "--json")
    assert done.code == 0, done.err
    assert done.document["requester"] == node.peer_id
    anchor = make_anchor(read_genesis(genesis))
    for forge, reason in FORGERIES:
        content = json.loads(receipt)
        forge(content)
        forged = msgspec.convert(content, GraphReceipt, builtin_types=())
        with pytest.raises(InvalidBytes, match=reason):
            graph_receipt.check_receipt(forged, anchor, anchor.time_ms)


FORGERIES = [
    (lambda it: it["tasks"]["again"].reverse(), "not given what its step says"),
    (lambda it: it["tasks"]["words"].pop(), "another number of tasks"),
    (lambda it: it["tasks"]["all"][0].update(paid=1), "says something else"),
    (lambda it: it["tasks"]["all"][0].update(output="0" * 64), "says something else"),
    (lambda it: it["tasks"]["all"][0].update(task="0" * 64), "nothing proves task"),
    (lambda it: it["tasks"].pop("all"), "not those of its steps"),
    (lambda it: it["graph"]["step"]["all"].update({"from": ["words"]}), "not given what its step"),
    (lambda it: it["blobs"].clear(), "it lacks the blob"),
    (lambda it: it["proofs"].pop(), "nothing proves task"),
]
