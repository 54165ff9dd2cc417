"""A result that is delivered between the first two requests of `wait` is answered once."""

from types import SimpleNamespace

from econode import work
from econode.client.transport import finish
from tests.client.responses import UNASSIGNED


class Node:
    def __init__(self):
        self.log, self.answers = [], 0

    async def ask_json(self, _, path, params=None, body=None):
        if path == "/v1/status":
            return {"position": len(self.log)}
        if path.endswith("/answer"):
            self.answers += 1
            return self.log.append({"kind": "task_ended", "outcome": "settled"})
        self.log.append({"kind": "output_held", "deadline_ms": 1})
        return {"id": "ab", "state": "delivered", "verification": "accepted", **UNASSIGNED}

    async def follow(self, _, params, **__):
        for position, fact in enumerate(self.log[params["from"] - 1 :], params["from"]):
            yield "event", {"id": "ab", "position": position, "fact": fact}

    async def send(self, *_):
        return SimpleNamespace(content=b"result", headers={})


def test_it_is_answered_once():
    node = Node()
    assert (finish(work.wait(node, "ab", None)), node.answers) == (b"result", 1)
