"""A running node, for programs on asyncio or trio."""

import os
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, aclosing
from typing import Any, Literal, Unpack

from econode import asking, counter, election, graphs, work
from econode.actor import ActorRef
from econode.actor_calls import CALL_S, refer
from econode.asking import Explained, Wishes
from econode.barrier import Barrier
from econode.caller import Caller
from econode.cell import PATH as CELL
from econode.cell import Cell, Patience, split_owner
from econode.counter import Count
from econode.election import Leader
from econode.graphs import GraphResult, Job
from econode.lease import LEASE_S, Lease, hold
from econode.once import Once, do_once
from econode.proofs import Subject
from econode.script import ScriptResult, pack, unpack
from econode.script_terms import choose_terms
from econode.tracing import trace_call, trace_each
from econode.work import FINAL_STATES, Accept, Done, Input, Result, Terms

Document = dict[str, Any]
"""An answer of the local API, as docs/reference-api.md tells it."""
AHEAD = 128
LOOK_S = 0.5
Topic = Literal["entries", "tasks", "auctions", "peers", "views"]
SUBJECTS: Mapping[Subject, tuple[str, str | None]] = {
    "task": ("/v1/tasks/{}", None),
    "result": ("/v1/tasks/{}/result", None),
    "auction": ("/v1/auctions/{}", None),
    "evidence": ("/v1/evidence/{}", None),
    "variable": ("/v1/variables/show", "name"),
    "halt": ("/v1/market/halts", "capability"),
    "members": ("/v1/members", None),
    "account": ("/v1/stake", "account"),
    "reputation": ("/v1/reputation", "agent"),
    "cell": (CELL, "name"),
}


class AsyncNode:
    """Every method raises `econode.Error`. While the node restarts, calls wait up to a minute. A
    call that changes something takes a `key`: repeated with the same one, it is done once."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    async def run(
        self,
        capability: str,
        data: Input,
        *,
        accept: Accept | None = None,
        key: str | None = None,
        **terms: Unpack[Terms],
    ) -> Result:
        """Have a task done: the checked result. Raises TaskFailed, which says why there is none.
        `accept` decides about results that nobody else checks (verification `accepted`); without it
        they are paid."""
        with trace_call(f"run {capability}") as tell_task:
            tasks, start = await work.submit(self._caller, capability, [data], terms, key)
            result = await work.wait_behind(self._caller, tasks[0], accept, start)
            tell_task(result.task)
            return result

    def map(
        self,
        capability: str,
        inputs: Iterable[Input],
        *,
        accept: Accept | None = None,
        ahead: int = AHEAD,
        **terms: Unpack[Terms],
    ) -> AsyncGenerator[Done, None]:
        """Run one task per input; yield how they end, as they do. At most `ahead` are under way,
        and only as many as free credits pay; inputs are read no sooner. An input that cannot be
        read, or is rejected, fails alone."""
        if isinstance(inputs, str | bytes):
            raise TypeError(
                "`map` takes a list of inputs, not one text or bytes: for that use `run`"
            )
        return trace_each(
            f"map {capability}",
            inputs,
            lambda read: work.work_off(self._caller, capability, read, terms, accept, ahead=ahead),
        )

    async def run_script(
        self,
        source: str | bytes,
        data: bytes | str = b"",
        *,
        arguments: Sequence[str] = (),
        files: Mapping[str, bytes] | None = None,
        fuel: int | None = None,
        **terms: Unpack[Terms],
    ) -> ScriptResult:
        """Have a Python script (text) or a WASI module (bytes) run, with `data` as its standard
        input. What it prints and writes is checked as any result is. `fuel` bounds its steps; more
        than is included costs more."""
        capability, terms = choose_terms(source, fuel, terms)
        request = pack(source, data, arguments, files, fuel)
        return unpack(await self.run(capability, request, **terms))

    async def submit(
        self, capability: str, data: Input, *, key: str | None = None, **terms: Unpack[Terms]
    ) -> str:
        """Have a task done without waiting for it: its id, for `wait`, `watch` and `cancel`."""
        with trace_call(f"submit {capability}") as tell_task:
            tasks, _ = await work.submit(self._caller, capability, [data], terms, key)
            tell_task(tasks[0])
            return tasks[0]

    async def wait(self, task: str, *, accept: Accept | None = None) -> Result:
        """The result of a task that was submitted before. Raises TaskFailed."""
        with trace_call("wait") as tell_task:
            result = await work.wait(self._caller, task, accept)
            tell_task(result.task)
            return result

    async def ask_for(
        self,
        capability: str,
        data: Input,
        *,
        accept: Accept | None = None,
        key: str | None = None,
        **wishes: Unpack[Wishes],
    ) -> Explained:
        """As `run`, but the node's rules choose how the result is checked, by how many agents, the
        auction and the committee. The result's `why` tells the choice."""
        with trace_call(f"ask {capability}") as tell_task:
            result = await asking.ask_for(self._caller, capability, data, wishes, accept, key)
            tell_task(result.task)
            return result

    async def plan_ask(
        self, capability: str, data: Input = b"", **wishes: Unpack[Wishes]
    ) -> Document:
        """What `ask_for` would choose now, why, and what it would cost. Nothing is paid."""
        return await asking.plan(self._caller, capability, data, wishes)

    async def task(self, task: str) -> Document:
        """How far a task is."""
        return await self.ask("GET", f"/v1/tasks/{task}")

    async def watch(self, task: str) -> AsyncGenerator[Document, None]:
        """The same, and again whenever it is another step or waits for something else, until the
        task has ended."""
        told = None
        while True:
            found = await self.task(task)
            news = (found["state"], found["reason"], found["waiting"])
            if news != told:
                told = news
                yield found
                if found["state"] in FINAL_STATES:
                    return
            await self._caller.sleep(LOOK_S)

    async def logs(self, task: str, *, agent: str | None = None, offset: int = 0) -> Document:
        """A piece of the standard error of a task's executor (`text`), and its progress. Pass the
        `agent` and `offset` of one answer to get what follows it."""
        return await self.ask(
            "GET", f"/v1/tasks/{task}/logs", params={"agent": agent, "offset": offset}
        )

    async def cancel(self, task: str) -> Document:
        """Take a task back: for nothing until somebody works on it."""
        return await self.ask("POST", f"/v1/tasks/{task}/cancel")

    async def submit_graph(
        self, job: Job, *, folder: str | os.PathLike[str] = ".", key: str | None = None
    ) -> str:
        """Have the node walk a graph of tasks, the path of a TOML file or what such a file says:
        its id. docs/programs.md tells the keys. Of the latter, paths begin in `folder`."""
        return await graphs.submit(self._caller, job, folder, key)

    async def run_graph(
        self, job: Job, *, folder: str | os.PathLike[str] = ".", key: str | None = None
    ) -> GraphResult:
        """The same, and wait for what its last steps give. Raises GraphFailed."""
        return await self.wait_graph(await self.submit_graph(job, folder=folder, key=key))

    async def wait_graph(self, graph: str) -> GraphResult:
        """The results of a graph that was submitted before. Raises GraphFailed."""
        return await graphs.wait(self._caller, graph)

    async def graph(self, graph: str) -> Document:
        """How far a graph is, with its steps and their tasks."""
        return await self.ask("GET", f"/v1/graphs/{graph}")

    async def get_receipt(self, graph: str) -> bytes:
        """Which tasks made the results of a graph, from what and for how much, with proof:
        `econode proof verify` checks it without a node."""
        return (await self._caller.send("GET", f"/v1/graphs/{graph}/receipt")).content

    async def cancel_graph(self, graph: str) -> Document:
        """Begin no more of its tasks, and take back those that can be."""
        return await self.ask("POST", f"/v1/graphs/{graph}/cancel")

    async def plan(
        self,
        capability: str,
        *,
        count: int = 1,
        budget: int | None = None,
        seconds: float | None = None,
        input_bytes: int = 0,
    ) -> Document:
        """Who would do `count` such tasks, how they are checked, and what they would cost."""
        body = {"capability": capability, "count": count, "input_bytes": input_bytes}
        return await self.ask(
            "POST", "/v1/tasks/plan", body=body | work.name_limits(budget, seconds)
        )

    def actor(self, address: str, *, seconds: float = CALL_S, key: str | None = None) -> ActorRef:
        """The actor NAME[/KEY][@OWNER]: `await node.actor("counter").add(3)`. Its methods raise
        ActorFailed, and NoAnswer after so many `seconds`."""
        return refer(self._caller, address, seconds, key)

    async def transfer(self, to: str, amount: int, *, key: str | None = None) -> Document:
        """Pay credits to another account, a PeerId."""
        return await self.ask("POST", "/v1/transfers", body={"to": to, "amount": amount}, key=key)

    async def pay_all(self, payments: Mapping[str, int], *, key: str | None = None) -> Document:
        """Pay each account its credits, or none of them anything; at most 256."""
        each = [{"to": to, "amount": amount} for to, amount in payments.items()]
        return await self.ask("POST", "/v1/payments", body={"payments": each}, key=key)

    async def set_data(self, namespace: str, key: str, value: bytes | None) -> Document:
        """Set a value of this node's own, for all peers to read, or (None) remove it."""
        params = {"namespace": namespace, "key": key}
        method = "DELETE" if value is None else "PUT"
        content = value or b""
        done: Document = await self._caller.ask_json(method, "/v1/data", params, content=content)
        return done

    async def get_data(self, namespace: str, key: str, peer: str | None = None) -> Document:
        """What peers say under a key: `values`, each with its `peer_id`, `text` and `base64`."""
        return await self.ask(
            "GET", "/v1/data", params={"namespace": namespace, "key": key, "peer": peer}
        )

    async def get_cell(self, name: str, owner: str | None = None) -> Document:
        """What a cell holds: `revision` (0: there is none), `text`, `base64`, `holder`. `owner` is
        an account; without one it is a cell of this node's."""
        return await self.ask("GET", CELL, params={"name": name, "owner": owner})

    async def set_cell(
        self,
        name: str,
        value: bytes | str,
        *,
        owner: str | None = None,
        expected: int | None = None,
        seconds: float | None = None,
        key: str | None = None,
    ) -> int:
        """Write a value that all members agree on: its revision. With `expected` only if the cell
        has that revision now, 0 for none; else it raises Refused. It ends after `seconds`."""
        content = value.encode() if isinstance(value, str) else value
        wanted = {"name": name, "owner": owner, "expected": expected}
        wanted["lasts_ms"] = round(seconds * 1000) if seconds else None
        done = await self._caller.ask_json("PUT", CELL, wanted, content=content, key=key)
        revision: int = done["revision"]
        return revision

    async def delete_cell(
        self, name: str, *, owner: str | None = None, expected: int | None = None
    ) -> None:
        await self.ask("DELETE", CELL, params={"name": name, "owner": owner, "expected": expected})

    async def watch_cell(
        self, name: str, owner: str | None = None
    ) -> AsyncGenerator[Document, None]:
        """What a cell holds, and again whenever that changes; without end."""
        cell = Cell(self._caller, name, owner)
        found = await cell.read()
        while True:
            revision = found["revision"]
            yield found
            while found["revision"] == revision:
                found = await cell.watch(revision, Patience(None))

    def lock(
        self,
        name: str,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractAsyncContextManager[Lease]:
        """A block that one program at a time runs, of all that name the same: `async with`. The
        others wait, `wait` seconds at most. If its holder dies they go on after `seconds`."""
        return hold(Lease(Cell(self._caller, name, owner), seconds), wait)

    def elect(
        self,
        name: str,
        value: str | None = None,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractAsyncContextManager[Lease]:
        """A `lock` whose holder leads: `leader` tells others its `value`, an address say."""
        return hold(Lease(Cell(self._caller, name, owner), seconds, value), wait)

    async def leader(self, name: str, owner: str | None = None) -> Leader | None:
        """Who leads, as far as this node knows."""
        return await election.find(Cell(self._caller, name, owner))

    def watch_leader(
        self, name: str, owner: str | None = None
    ) -> AsyncGenerator[Leader | None, None]:
        """The same, and again whenever that changes; without end."""
        return election.follow(Cell(self._caller, name, owner))

    def once(
        self,
        name: str,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractAsyncContextManager[Lease | None]:
        """A `lock` for a job that is done once a block ends without an error. From then on all
        blocks get None in place of a lease."""
        return do_once(Once(Cell(self._caller, name, owner), seconds), wait)

    async def barrier(
        self,
        name: str,
        parties: int,
        *,
        owner: str | None = None,
        party: str | None = None,
        wait: float | None = None,
    ) -> int:
        """Wait until so many `parties` do: the fence that they share. After `wait` seconds it
        leaves, and raises Error. All with the same name as `party` count as one."""
        return await Barrier(Cell(self._caller, name, owner), parties, party).cross(wait)

    async def count(self, name: str, by: int = 1, *, owner: str | None = None) -> Count:
        """Add to the number in a cell, whoever else does so: the new `value`, and its `fence`."""
        return await counter.add(Cell(self._caller, name, owner), by)

    async def open_auction(self, order: Document, *, key: str | None = None) -> Document:
        """Sell or buy: `order` is an AuctionOrder."""
        return await self.ask("POST", "/v1/auctions", body=order, key=key)

    async def bid(
        self,
        auction: str,
        price: int | None = None,
        bundles: Iterable[Document] = (),
        *,
        key: str | None = None,
    ) -> Document:
        """Bid in an auction; the node opens a sealed bid when its time has come."""
        body = {"price": price, "bundles": list(bundles)}
        return await self.ask("POST", f"/v1/auctions/{auction}/bids", body=body, key=key)

    async def auction(self, auction: str) -> Document:
        return await self.ask("GET", f"/v1/auctions/{auction}")

    async def events(
        self, *topics: Topic, after: str | None = None
    ) -> AsyncGenerator[tuple[str, Document], None]:
        """(name, data) of what happens from now on, or behind the event with the id `after`;
        without end. After a lost connection it goes on where it was."""
        params: dict[str, Any] = {"topic": topics or None}
        if after is None:  # said once, so that a connection lost before the first event costs none
            params["from"] = (await self.ask("GET", "/v1/status"))["position"] + 1
        async with aclosing(self._caller.follow("/v1/events", params, after)) as events:
            async for event in events:
                yield event

    async def prove(self, about: Subject, name: str = "") -> bytes:
        """What a quorum has certified about something, with its proof, for `check_proof`."""
        path, parameter = SUBJECTS[about]
        params = {"proof": True, **({parameter: name} if parameter else {})}
        if about == "cell":
            params |= split_owner(name)
        return (await self._caller.send("GET", path.format(name), params)).content

    async def ask(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, Any] | None = None,
        body: Any = None,
        key: str | None = None,
    ) -> Document:
        """Any other route of the local API: its JSON answer."""
        answer: Document = await self._caller.ask_json(method, path, params, body=body, key=key)
        return answer
