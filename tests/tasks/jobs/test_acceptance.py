"""A job judges each unverified result once, and its answers share a round of consensus."""

from collections import Counter

import pytest
import trio

from econode import Refused, TaskFailed
from econode.client.caller import TOO_MANY_STREAMS, ApiCaller
from econode.client.transport import AsyncTransport
from econode.tasks.acceptance import ANSWERS_MAX
from tests.tasks.jobs.test_resuming import Node

ROUND_S = 100
INPUTS = [b"%d" % number for number in range(2 * ANSWERS_MAX)]


class NodeWithResults(Node):
    """The results of an earlier attempt wait for answers, of which `room` may be under way."""

    run_together = ApiCaller.run_together
    sleep = staticmethod(trio.sleep)

    def __init__(self, room, refusal=None):
        super().__init__(INPUTS, 1)
        self._transport = AsyncTransport(verify=False)
        self.room = room
        self.refusal = refusal
        self.paid_ppm = {}

    async def follow(self, *_, **__):
        raise Refused(429, TOO_MANY_STREAMS, "", "", "")
        yield

    async def ask_json(self, method, path, params=None, body=None):
        if path == "/v1/status":
            return {"position": 1}
        if path == "/v1/tasks":
            found = [await self.ask_json("GET", f"/v1/tasks/{task}") for task in self.tasks]
            return {"tasks": [task for task in found if task["state"] == params["state"]]}
        if path.endswith("/answer"):
            return await self._answer(path.split("/")[3], body["paid_ppm"])
        found = await super().ask_json(method, path, params, body)
        if path.startswith("/v1/tasks/") and found["id"] not in self.paid_ppm:
            found["state"] = "delivered"
        return found

    async def _answer(self, task, paid_ppm):
        if not self.room:
            raise self.refusal
        self.room -= 1
        await trio.sleep(ROUND_S)  # simulated work
        self.room += 1
        assert task not in self.paid_ppm
        self.paid_ppm[task] = paid_ppm


async def test_a_resumed_job_judges_each_result_once_and_answers_in_few_rounds(autojump_clock):
    node = NodeWithResults(room=len(INPUTS))
    judged = Counter()

    def is_new(result):
        judged[result] += 1
        return judged[result] == 1

    assert await node.resume(INPUTS, is_new) == {each: each for each in INPUTS}
    assert judged == Counter(INPUTS)
    assert trio.current_time() < len(INPUTS) * ROUND_S / 4


@pytest.mark.parametrize(("kind", "status"), [("limit-reached", 403), ("too-many-requests", 429)])
async def test_answers_beyond_a_limit_follow_one_by_one(autojump_clock, kind, status):
    node = NodeWithResults(room=3, refusal=Refused(status, kind, "", "", ""))
    outcomes = await node.resume(INPUTS, lambda result: result != b"20")
    assert isinstance(outcomes[b"20"], TaskFailed)
    assert node.paid_ppm == dict.fromkeys(node.tasks, 1_000_000) | {"20": 0}
