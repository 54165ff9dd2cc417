"""The async client, for programs on asyncio or trio. The blocking `Node` is generated from it."""

import os
import time
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence, Sized
from contextlib import AbstractAsyncContextManager, aclosing
from functools import partial
from typing import Any, Literal, Unpack, cast

from econode import graphs, responses, work
from econode.actor import ActorRef
from econode.client import asking, calls, counter, election
from econode.client.actor_calls import CALL_S, refer
from econode.client.asking import Explained, Wishes
from econode.client.barrier import Barrier
from econode.client.caller import ApiCaller
from econode.client.calls import CallResult
from econode.client.cell import PATH as CELL
from econode.client.cell import CellHandle, Patience, split_owner
from econode.client.counter import Count
from econode.client.data_changes import follow_data
from econode.client.documents import AsyncDocument
from econode.client.election import Leader
from econode.client.lease import LEASE_S, Lease, hold
from econode.client.memory import AsyncMemory
from econode.client.once import Once, do_once
from econode.client.script_terms import choose_terms
from econode.client.tracing import trace_call, trace_each
from econode.client.verdicts import read_verdict
from econode.errors import Error
from econode.formats.script import ScriptResult, pack, unpack
from econode.formats.subject import Subject
from econode.graphs import GraphResult, Job
from econode.work import FINAL_STATES, Accept, Done, Input, Result, Terms

Document = dict[str, Any]
"""A JSON object from the node's API; docs/reference/api.md lists the fields."""
LOOK_S = 0.5
"""The longest wait for a task's next state, in seconds. Its `waiting` may change meanwhile."""
Topic = Literal["entries", "tasks", "auctions", "peers", "views"]
"""A kind of events that `AsyncNode.events` can subscribe to."""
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
    "poll": ("/v1/polls/{}", None),
}
"""For each subject of a proof: its route, and the query parameter that takes its name, if any."""


class AsyncNode:
    """Async client of a running node. Get one from `econode.connect`.

    Every method can raise `NotRunning` (the node is unreachable), `Refused` (the node rejected the
    request) or `NoAnswer` (the response was lost). While the node restarts, calls wait for up to 60
    seconds. Retries never apply a change twice.

    Args:
        caller: Sends the HTTP requests. `econode.connect` supplies it.
    """

    # Each further feature is a namespace, added by one import here: see client/namespace.py.

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller
        self._runs = work.SharedRuns(caller)

    async def run(
        self,
        capability: str,
        data: Input,
        *,
        accept: Accept | None = None,
        key: str | None = None,
        **terms: Unpack[Terms],
    ) -> Result:
        """Run one task on the network and wait for its result.

        If an async `run` without a `key` is cancelled, as by a timeout, its task is cancelled too;
        one that has finished is paid. A task goes on if its program ends first, as after Ctrl-C.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            data: The input: bytes, a string (sent as UTF-8), a value (sent as JSON) or the
                `pathlib.Path` of a file. At most 64 MiB.
            accept: A function that gets a result which nobody else verifies (verification
                `accepted`), and returns whether it is right. A wrong one is not paid, and counts
                against its seller. Default: pay, and rate nothing.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.
            **terms: The task's budget, deadline and verification; see `Terms`. Default: the node
                chooses.

        Returns:
            The result's bytes, with the task's id, price and executor as attributes.

        Raises:
            TaskFailed: The task ended without a result. The subclass `InputRejected` means that the
                capability rejected the input.
        """
        with trace_call(f"run {capability}") as record_task_id:
            result = await self._runs.run(capability, data, terms, accept, key)
            record_task_id(result.task)
            return result

    def map(
        self,
        capability: str,
        inputs: Iterable[Input],
        *,
        accept: Accept | None = None,
        ahead: int | None = None,
        name: str | None = None,
        key: str | None = None,
        job_budget: int | None = None,
        **terms: Unpack[Terms],
    ) -> AsyncGenerator[Done, None]:
        """Run a capability on each of many inputs; yield the outcomes as they come.

        Inputs are read only when they are needed, and tasks are opened only as fast as free credits
        allow. An input that is unreadable, too large or rejected fails without stopping the others.
        Where inputs are many and their runs are short, many of them share one task (a pack); each
        keeps its own result, error, price and proof. If the connection names no committee and the
        node's `[growth] buy` is set, tasks go to the committee with the shortest queue; to check
        a proof from another one than `main`, name it in `trust` of `econode.check_proof`.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            inputs: The inputs, each bytes, a string (sent as UTF-8), a value (sent as JSON) or the
                `pathlib.Path` of a file.
            accept: A function that gets a result which nobody else verifies (verification
                `accepted`), and returns whether it is right. A wrong one is not paid, and counts
                against its seller. Default: pay, and rate nothing.
            ahead: The maximum number of inputs in progress at a time. Default: 128 tasks for each
                committee, or as many packs as the sellers have room for.
            name: The job's name in `node.jobs` and on the dashboard. Default: the capability.
            key: A later `map` with this key resumes the job: inputs that have a task are not paid
                again. Default: a new job.
            job_budget: The most credits for all inputs together, including checks, fees and earlier
                attempts. When it is spent, `Refused` is raised. Default: no limit.
            **terms: The budget, deadline and verification of each input; see `Terms`. Default: the
                node chooses.

        Yields:
            One `Done` per input, in the order of completion.

        Raises:
            TypeError: `inputs` is a single string or bytes object.
        """
        if isinstance(inputs, str | bytes):
            raise TypeError(
                f"`map` expected a list of inputs, got one {type(inputs).__name__}: "
                "use `run` for a single input"
            )
        total = len(inputs) if isinstance(inputs, Sized) else None
        job = partial(work.work_off, self._caller, capability, name=name, budget=job_budget)
        run = partial(job, ahead=ahead, total=total, key=key)
        return trace_each(f"map {capability}", inputs, lambda read: run(read, terms, accept))

    async def call(
        self,
        capability: str,
        data: Input,
        *,
        key: str | None = None,
        accept: Accept | None = None,
        retries: int = 0,
        wrong_cost: float | None = None,
    ) -> CallResult:
        """Call a capability straight at a seller, in milliseconds, and wait for its result.

        The node chooses the seller, and pays from a tab. Unlike `run`,
        nobody checks the result.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            data: The input: bytes, a string (sent as UTF-8), a value (sent as JSON) or the
                `pathlib.Path` of a file. At most 64 MiB.
            key: Idempotency key. A repeat soon after gets the same result for free, unless the node
                has restarted. Default: a new key for each call.
            accept: A function that gets the result, and returns whether it is right. A wrong one is
                paid all the same, but counts against its seller. Default: rate nothing.
            retries: How often a result that `accept` refuses is bought again from another seller,
                up to 8. Default: 0.
            wrong_cost: As in `Terms`. Default: the price of the best-rated seller.

        Returns:
            The result's bytes, with the price and the seller as attributes.

        Raises:
            InputRejected: The capability rejected the input. That costs nothing.
            NotAccepted: `accept` has refused the last result.
        """
        return await calls.call(self._caller, capability, data, key, accept, retries, wrong_cost)

    async def rate(self, result: Result | CallResult | str, right: bool) -> responses.Rated:
        """Tell the node whether a result is right. Ratings decide who gets its next orders.

        A rating changes no payment, and replaces an earlier one of the same result.

        Args:
            result: A result of `run`, `map` or `call`; or the id of its task or call.
            right: Whether the result is right.

        Returns:
            The `seller`, and its numbers of `right` and `wrong` answers to this capability.
        """
        body = {"result": calls.find_id(result), "right": read_verdict(right)}
        return cast(responses.Rated, await self._caller.ask_json("POST", "/v1/ratings", body=body))

    def call_stream(self, capability: str, data: Input) -> AsyncGenerator[bytes, None]:
        """Call a capability as `call` does, and yield its result in pieces as they are made.

        Closing the generator stops the seller's work. The call is paid once it has given output.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            data: The input: bytes, a string (sent as UTF-8), a value (sent as JSON) or the
                `pathlib.Path` of a file. At most 64 MiB.

        Yields:
            Pieces of the result, which need not be those that the seller's program made.

        Raises:
            InputRejected: The capability rejected the input. That costs nothing.
            NoAnswer: The seller failed in the middle of its output. That costs nothing, too.
        """
        return calls.stream(self._caller, capability, data)

    async def tabs(self) -> responses.Tabs:
        """List the tabs from which calls are paid, as buyer and as seller.

        Returns:
            The `tabs` with their cover and signed totals, and the known `sellers`.
        """
        return cast(responses.Tabs, await self._caller.ask_json("GET", "/v1/tabs"))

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
        """Run your own Python script or WASI module in other nodes' sandboxes, and wait for its
        output.

        Other nodes verify the output by running the code again.

        Args:
            source: Python source code as a string, or a compiled WASI module as bytes.
            data: The program's standard input; a string is sent as UTF-8. Default: empty.
            arguments: The program's command-line arguments. Default: none.
            files: Files for the program's working directory, as contents by name. Default: none.
            fuel: The maximum number of execution steps. Default: the amount included in the price,
                15 billion for a script and 3 billion for a module. More fuel costs more.
            **terms: The task's budget, deadline and verification; see `Terms`. Default: the node
                chooses.

        Returns:
            The program's exit code, output and files. A non-zero exit code raises no exception.

        Raises:
            TaskFailed: The task ended without a result.
            Error: `source` is bytes but not WebAssembly, or `fuel` is out of range.
        """
        capability, terms = choose_terms(source, fuel, terms)
        request = pack(source, data, arguments, files, fuel)
        return unpack(await self.run(capability, request, **terms))

    async def submit(
        self, capability: str, data: Input, *, key: str | None = None, **terms: Unpack[Terms]
    ) -> str:
        """Submit one task without waiting for its result.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            data: The input: bytes, a string (sent as UTF-8), a value (sent as JSON) or the
                `pathlib.Path` of a file. At most 64 MiB.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.
            **terms: The task's budget, deadline and verification; see `Terms`. Default: the node
                chooses.

        Returns:
            The task's id, for `wait`, `watch`, `task` and `cancel`.
        """
        with trace_call(f"submit {capability}") as record_task_id:
            task, _ = await self._runs.submit(capability, data, terms, key)
            record_task_id(task)
            return task

    async def wait(self, task: str, *, accept: Accept | None = None) -> Result:
        """Wait for the result of a task that this node submitted earlier.

        Args:
            task: The task's id, or a unique prefix of the id.
            accept: A function that gets a result which nobody else verifies (verification
                `accepted`), and returns whether to pay for it. Default: pay. If the task has
                already ended, a refusal raises TaskFailed but changes no payment.

        Returns:
            The result's bytes, with the task's id, price and executor as attributes.

        Raises:
            TaskFailed: The task ended without a result. The subclass `InputRejected` means that the
                capability rejected the input.
        """
        with trace_call("wait") as record_task_id:
            result = await self._runs.wait(task, accept)
            record_task_id(result.task)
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
        """Run one task, and let the node choose how to auction it, how to verify its result and
        which committee handles it.

        If no other node takes the task or can verify it, the node may try once more on other terms,
        within the same budget.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            data: The input: bytes, a string (sent as UTF-8), a value (sent as JSON) or the
                `pathlib.Path` of a file. At most 64 MiB.
            accept: A function that gets a result which nobody else verifies (verification
                `accepted`), and returns whether it is right. A wrong one is not paid, and counts
                against its seller. Default: pay, and rate nothing.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.
            **wishes: The total budget, the deadline and the harm of a wrong result (`stakes`); see
                `Wishes`. Default: the node chooses.

        Returns:
            The result's bytes. The attribute `why` explains the node's choice.

        Raises:
            TaskFailed: The task ended without a result. The subclass `InputRejected` means that the
                capability rejected the input.
        """
        with trace_call(f"ask {capability}") as record_task_id:
            result = await asking.ask_for(self._caller, capability, data, wishes, accept, key)
            record_task_id(result.task)
            return result

    async def plan_ask(
        self, capability: str, data: Input = b"", **wishes: Unpack[Wishes]
    ) -> responses.AskPlan:
        """Preview how `ask_for` would auction and verify a task, and its cost. The preview is free.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            data: The input, as for `ask_for`. Only its size is sent. Default: empty.
            **wishes: The total budget, the deadline and the harm of a wrong result (`stakes`); see
                `Wishes`. Default: the node chooses.

        Returns:
            The chosen terms, the reason (`why`), and the `expected` and highest (`most`) cost in
            credits.
        """
        return cast(responses.AskPlan, await asking.plan(self._caller, capability, data, wishes))

    async def task(self, task: str) -> responses.Task:
        """Get the current status of a task.

        Args:
            task: The task's id, or a unique prefix of the id.

        Returns:
            The task's `state`, `executor` and `price`, and the `reason` if the task failed.
        """
        return cast(responses.Task, await self.ask("GET", f"/v1/tasks/{task}"))

    async def watch(self, task: str) -> AsyncGenerator[responses.Task, None]:
        """Follow the status of a task until the task ends.

        Args:
            task: The task's id, or a unique prefix of the id.

        Yields:
            The current status, then the new one whenever `state`, `reason` or `waiting` changes.
        """
        last_summary = None
        wait: Document = {}
        with self._caller.awaiting():
            while True:
                due_s = time.monotonic() + LOOK_S
                status = await self._caller.ask_json("GET", f"/v1/tasks/{task}", wait)
                wait = {"changed_from": status["state"], "seconds": LOOK_S}
                summary = (status["state"], status["reason"], status["waiting"])
                if summary != last_summary:
                    last_summary = summary
                    yield status
                    if status["state"] in FINAL_STATES:
                        return
                else:  # a node of 0.7.0 responds at once
                    await self._caller.sleep(max(0.0, due_s - time.monotonic()))

    async def logs(
        self, task: str, *, agent: str | None = None, offset: int = 0
    ) -> responses.TaskLog:
        """Read a task's standard error and progress from the node that runs the task.

        To follow the log, pass each response's `agent` (the node that wrote the log) and `offset`
        to the next call.

        Args:
            task: The task's id, or a unique prefix of the id.
            agent: The `agent` of the previous response. Default: none, for the first call.
            offset: The `offset` of the previous response, in bytes. Default: 0, the start of the
                log.

        Returns:
            The next part of the log (`text`), and the progress in millionths (`progress_ppm`).
        """
        return cast(
            responses.TaskLog,
            await self.ask(
                "GET", f"/v1/tasks/{task}/logs", params={"agent": agent, "offset": offset}
            ),
        )

    async def cancel(self, task: str) -> responses.Task:
        """Cancel a task. Cancelling is free until another node starts to work on the task.

        Args:
            task: The task's id, or a unique prefix of the id.

        Returns:
            The task's status after the cancellation.
        """
        return cast(responses.Task, await self.ask("POST", f"/v1/tasks/{task}/cancel"))

    async def submit_graph(
        self, job: Job, *, folder: str | os.PathLike[str] = ".", key: str | None = None
    ) -> str:
        """Submit a graph of dependent tasks without waiting. The node runs the steps in order.

        Args:
            job: The path of a TOML file that describes the graph, or the same content as a mapping.
                docs/extras/graphs.md lists the keys.
            folder: The base of relative paths if `job` is a mapping. Default: the current
                directory. Paths in a TOML file are relative to that file.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The graph's id, for `wait_graph`, `graph` and `cancel_graph`.

        Raises:
            Error: The graph is invalid, or a file that it names cannot be read.
        """
        return await graphs.submit(self._caller, job, folder, key)

    async def run_graph(
        self, job: Job, *, folder: str | os.PathLike[str] = ".", key: str | None = None
    ) -> GraphResult:
        """Run a graph of dependent tasks and wait for the results of its final steps.

        Args:
            job: The path of a TOML file that describes the graph, or the same content as a mapping.
                docs/extras/graphs.md lists the keys.
            folder: The base of relative paths if `job` is a mapping. Default: the current
                directory. Paths in a TOML file are relative to that file.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The results by step name, and the total cost.

        Raises:
            GraphFailed: The graph failed or was cancelled.
            Error: The graph is invalid, or a file that it names cannot be read.
        """
        return await self.wait_graph(await self.submit_graph(job, folder=folder, key=key))

    async def wait_graph(self, graph: str) -> GraphResult:
        """Wait for the results of a graph of dependent tasks that was submitted earlier.

        Args:
            graph: The graph's id, or a unique prefix of the id.

        Returns:
            The results of the final steps by step name, and the total cost.

        Raises:
            GraphFailed: The graph failed or was cancelled.
        """
        return await graphs.wait(self._caller, graph)

    async def graph(self, graph: str) -> responses.GraphShown:
        """Get the current status of a graph of tasks.

        Args:
            graph: The graph's id, or a unique prefix of the id.

        Returns:
            The graph's `state`, the credits `paid` so far, and its `steps` with their tasks.
        """
        return cast(responses.GraphShown, await self.ask("GET", f"/v1/graphs/{graph}"))

    async def get_receipt(self, graph: str) -> bytes:
        """Get the receipt of a graph of dependent tasks: a proof of which tasks produced the
        graph's results, and at what price.

        Args:
            graph: The graph's id, or a unique prefix of the id.

        Returns:
            A JSON document that `econode proof verify` checks without a node.
        """
        return (await self._caller.send("GET", f"/v1/graphs/{graph}/receipt")).content

    async def cancel_graph(self, graph: str) -> responses.GraphShown:
        """Cancel a graph of tasks: start no more of them, and cancel the open ones where possible.

        Args:
            graph: The graph's id, or a unique prefix of the id.

        Returns:
            The graph's status after the cancellation.
        """
        return cast(responses.GraphShown, await self.ask("POST", f"/v1/graphs/{graph}/cancel"))

    async def plan(
        self,
        capability: str,
        *,
        count: int = 1,
        budget: int | None = None,
        seconds: float | None = None,
        input_bytes: int = 0,
    ) -> responses.TaskPlan:
        """Preview a batch of tasks for free: who would run them, their verification and their cost.

        Args:
            capability: The work to be done: a name such as `"word-count"`, `NAME@VERSION`, or a
                capability's id.
            count: The number of tasks. Default: 1.
            budget: The highest price of one task, in credits. Default: the node chooses.
            seconds: The time from opening a task to its deadline, in seconds. Default: the node
                chooses.
            input_bytes: The size of one input, in bytes. Default: 0.

        Returns:
            The likely `bidders` and `price`, and any `obstacles` that would keep the tasks from
            running.
        """
        body = {"capability": capability, "count": count, "input_bytes": input_bytes}
        return cast(
            responses.TaskPlan,
            await self.ask(
                "POST", "/v1/tasks/plan", body=body | work.make_limit_fields(budget, seconds)
            ),
        )

    def actor(self, address: str, *, seconds: float = CALL_S, key: str | None = None) -> ActorRef:
        """Get a reference to an actor, whose methods you can then call: `node.actor("sum").add(3)`.

        A call raises `ActorFailed` if the actor's method raises, and `NoAnswer` on a timeout.

        Args:
            address: `NAME[/KEY][@OWNER]`: the deployment's name, the key of one of its actors, and
                the owner's PeerId if the owner is another node.
            seconds: The timeout of each call, in seconds. Default: 30.
            key: Idempotency key for all calls through this reference; pass `NoAnswer.key` to retry
                a call. Default: a new key for each call.

        Returns:
            The reference. Nothing is sent until you call a method on it.
        """
        return refer(self._caller, address, seconds, key)

    async def transfer(self, to: str, amount: int, *, key: str | None = None) -> responses.Executed:
        """Pay credits from this node's account to another account.

        Args:
            to: The recipient's PeerId.
            amount: The number of credits.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The executed operation and its `position` in the committee's log.
        """
        return cast(
            responses.Executed,
            await self.ask("POST", "/v1/transfers", body={"to": to, "amount": amount}, key=key),
        )

    async def pay_all(
        self, payments: Mapping[str, int], *, key: str | None = None
    ) -> responses.Executed:
        """Pay several accounts atomically: either all payments are made or none.

        Args:
            payments: Credits by the recipient's PeerId, for at most 256 recipients.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The executed operation and its `position` in the committee's log.
        """
        transfers = [{"to": to, "amount": amount} for to, amount in payments.items()]
        return cast(
            responses.Executed,
            await self.ask("POST", "/v1/payments", body={"payments": transfers}, key=key),
        )

    async def set_data(
        self, namespace: str, key: str, value: bytes | None
    ) -> responses.DataWritten:
        """Publish or delete a value in this node's key-value store, which all peers can read.

        Args:
            namespace: The name that groups an application's keys.
            key: The value's key within the namespace.
            value: The new value, or None to delete the key.

        Returns:
            The change's `position` in this node's own log.
        """
        params = {"namespace": namespace, "key": key}
        method = "DELETE" if value is None else "PUT"
        content = value or b""
        response: responses.DataWritten = await self._caller.ask_json(
            method, "/v1/data", params, content=content
        )
        return response

    async def get_data(
        self, namespace: str, key: str, peer: str | None = None
    ) -> responses.DataPage:
        """Read the values that peers have published under one key, each in its own key-value store.

        Args:
            namespace: The name that groups an application's keys.
            key: The key within the namespace.
            peer: Read only the value of this PeerId. Default: the values of all peers.

        Returns:
            One page of `values`, each with `peer_id`, `base64` and, if it is UTF-8, `text`.
        """
        return cast(
            responses.DataPage,
            await self.ask(
                "GET", "/v1/data", params={"namespace": namespace, "key": key, "peer": peer}
            ),
        )

    async def watch_data(
        self, namespace: str, key: str, peer: str | None = None, *, wildcard: bool = False
    ) -> AsyncGenerator[Document, None]:
        """Follow the values that peers publish under a key, until you stop iterating.

        Args:
            namespace: The name that groups an application's keys.
            key: The key within the namespace.
            peer: Follow only the values of this PeerId. Default: those of all peers.
            wildcard: Whether `*` in `key` stands for any text. Default: False.

        Yields:
            `peer_id`, `key` and `value` for each present value, then for each change. `value` is as
            in `get_data`, or None for a removal. A slow reader gets only a key's latest value.
        """
        params = {"namespace": namespace, "key": key, "peer": peer, "wildcard": wildcard or None}
        async with aclosing(follow_data(self._caller, params)) as changes:
            async for change in changes:
                yield change

    async def get_cell(self, name: str, owner: str | None = None) -> responses.Cell:
        """Read a cell: a small named value that all nodes of the committee agree on.

        Args:
            name: The cell's name.
            owner: The PeerId of the account that owns the cell. Default: this node's account.

        Returns:
            The value as `text` and `base64`, its last writer (`holder`) and its `revision`. The
            revision is 0 if the cell does not exist.
        """
        return cast(
            responses.Cell, await self.ask("GET", CELL, params={"name": name, "owner": owner})
        )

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
        """Write a cell: a small named value that all nodes of the committee agree on.

        Args:
            name: The cell's name.
            value: The new value, at most 4,096 bytes. A string is stored as UTF-8.
            owner: The PeerId of the account that owns the cell. Default: this node's account.
            expected: Write only if the cell has this revision (compare-and-swap); 0 means that the
                cell must not exist. Default: always write.
            seconds: Delete the cell after this many seconds. Default: keep it.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The cell's new revision.

        Raises:
            Refused: The cell's revision is not `expected`; the error's type is `wrong-revision`.
        """
        content = value.encode() if isinstance(value, str) else value
        params = {"name": name, "owner": owner, "expected": expected}
        if seconds is not None and not seconds > 0:
            detail = f"expected more than 0 seconds, got {seconds}"
            remedy = "pass None to keep it"
            raise Error("invalid-option", detail, "seconds", remedy)
        params["lasts_ms"] = None if seconds is None else max(1, round(seconds * 1000))
        response = await self._caller.ask_json("PUT", CELL, params, content=content, key=key)
        revision: int = response["revision"]
        return revision

    async def delete_cell(
        self, name: str, *, owner: str | None = None, expected: int | None = None
    ) -> None:
        """Delete a cell (a small shared, named value), and get back the deposit for storing it.

        Args:
            name: The cell's name.
            owner: The PeerId of the account that owns the cell. Default: this node's account.
            expected: Delete only if the cell has this revision. Default: always delete.

        Raises:
            Refused: The cell's revision is not `expected`; the error's type is `wrong-revision`.
        """
        await self.ask("DELETE", CELL, params={"name": name, "owner": owner, "expected": expected})

    async def watch_cell(
        self, name: str, owner: str | None = None
    ) -> AsyncGenerator[responses.Cell, None]:
        """Follow the changes of a cell (a small shared, named value) until you stop iterating.

        Args:
            name: The cell's name.
            owner: The PeerId of the account that owns the cell. Default: this node's account.

        Yields:
            The cell as `get_cell` returns it: at once, and then whenever its revision changes.
        """
        cell = CellHandle(self._caller, name, owner)
        current = await cell.read()
        while True:
            revision = current["revision"]
            yield current
            while current["revision"] == revision:
                current = await cell.watch(revision, Patience(None))

    def lock(
        self,
        name: str,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractAsyncContextManager[Lease]:
        """Hold a distributed lock for the duration of a `with` or `async with` block.

        If the lease is lost, an async block is cancelled. A blocking one cannot be interrupted, so
        long work should check `Lease.is_held`.

        Args:
            name: The lock's name, which is also the name of the cell that stores it.
            owner: The PeerId of the account that owns the cell. Default: this node's account.
            seconds: The length of the lease in seconds, at least 0.1. The lease is renewed while
                the block runs; if the holder dies, others wait this long. Default: 30.
            wait: How many seconds to wait for the current holder. Default: no limit.

        Returns:
            A context manager that yields the `Lease`, with its fencing token.

        Raises:
            Refused: Another program still held the lease after `wait` seconds.
            LeaseLost: The lease could not be obtained in time to use it, or it expired during an
                async block.
        """
        return hold(Lease(CellHandle(self._caller, name, owner), seconds), wait)

    def elect(
        self,
        name: str,
        value: str | None = None,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractAsyncContextManager[Lease]:
        """Wait to become the leader, and lead for the duration of a `with` or `async with` block.

        An election works like `lock`, and also publishes a value that others read with `leader`.

        Args:
            name: The election's name, which is also the name of the cell that stores it.
            value: The text to publish while leading, such as an address. Default: the host name and
                the process id.
            owner: The PeerId of the account that owns the cell. Default: this node's account.
            seconds: The length of the lease in seconds, at least 0.1. The lease is renewed while
                the block runs; if the holder dies, others wait this long. Default: 30.
            wait: How many seconds to wait for the current holder. Default: no limit.

        Returns:
            A context manager that yields the `Lease`, with its fencing token.

        Raises:
            Refused: Another program still held the lease after `wait` seconds.
            LeaseLost: The lease could not be obtained in time to use it, or it expired during an
                async block.
        """
        return hold(Lease(CellHandle(self._caller, name, owner), seconds, value), wait)

    async def leader(self, name: str, owner: str | None = None) -> Leader | None:
        """Get the current leader of an election, as far as this node knows.

        Args:
            name: The election's name, as passed to `elect`.
            owner: The PeerId of the account that owns the cell. Default: this node's account.

        Returns:
            The leader, or None if there is no leader.
        """
        return await election.find(CellHandle(self._caller, name, owner))

    def watch_leader(
        self, name: str, owner: str | None = None
    ) -> AsyncGenerator[Leader | None, None]:
        """Follow the leader of an election until you stop iterating.

        Args:
            name: The election's name, as passed to `elect`.
            owner: The PeerId of the account that owns the cell. Default: this node's account.

        Yields:
            The leader, or None if there is no leader: at once, and then after each change.
        """
        return election.follow(CellHandle(self._caller, name, owner))

    def once(
        self,
        name: str,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractAsyncContextManager[Lease | None]:
        """Let only one program, on any machine, complete the job in a `with` or `async with` block.

        The block runs under a lock. If it ends without an exception, the job is marked as done;
        otherwise the next program tries.

        Args:
            name: The job's name, which is also the name of the cell that stores its state.
            owner: The PeerId of the account that owns the cell. Default: this node's account.
            seconds: The length of the lease in seconds, at least 0.1. The lease is renewed while
                the block runs; if the holder dies, others wait this long. Default: 30.
            wait: How many seconds to wait for the current holder. Default: no limit.

        Returns:
            A context manager that yields a `Lease` if you should do the job, or None if the job is
            already done.

        Raises:
            Refused: Another program still held the lease after `wait` seconds.
            LeaseLost: The lease expired before the job was marked as done.
        """
        return do_once(Once(CellHandle(self._caller, name, owner), seconds), wait)

    async def barrier(
        self,
        name: str,
        parties: int,
        *,
        owner: str | None = None,
        party: str | None = None,
        wait: float | None = None,
    ) -> int:
        """Wait at a distributed barrier until a given number of programs have reached it.

        Args:
            name: The barrier's name, which is also the name of the cell that stores it.
            parties: The number of parties to wait for, including this one: 2 to 256.
            owner: The PeerId of the account that owns the cell. Default: this node's account.
            party: This party's name. Calls with the same name count as one party, so a restarted
                program is not counted twice. Default: a random name.
            wait: How many seconds to wait before leaving the barrier. Default: no limit.

        Returns:
            A fencing token that is equal for all parties of this round, and higher in later rounds.

        Raises:
            Error: `wait` ran out (type `timeout`), or the barrier was deleted (`barrier-broken`).
        """
        return await Barrier(CellHandle(self._caller, name, owner), parties, party).cross(wait)

    async def count(self, name: str, by: int = 1, *, owner: str | None = None) -> Count:
        """Add to a shared counter atomically. A new counter starts at 0.

        Args:
            name: The counter's name, which is also the name of the cell that stores it.
            by: The amount to add, which may be negative. Default: 1.
            owner: The PeerId of the account that owns the cell. Default: this node's account.

        Returns:
            The counter's new value, with a fencing token.
        """
        return await counter.add(CellHandle(self._caller, name, owner), by)

    async def open_auction(
        self, order: Document, *, key: str | None = None
    ) -> responses.AuctionOpened:
        """Open an auction in which other nodes bid to buy from this node, or to sell to it.

        Args:
            order: The auction's `kind`, `direction`, `lots` and bidding time (`bid_ms`); see
                AuctionOrder in docs/reference/api.md.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The new auction's id (`auction`) and its deadline.
        """
        return cast(
            responses.AuctionOpened, await self.ask("POST", "/v1/auctions", body=order, key=key)
        )

    async def bid(
        self,
        auction: str,
        price: int | None = None,
        bundles: Iterable[Document] = (),
        *,
        key: str | None = None,
    ) -> responses.AuctionBidDone:
        """Bid in an auction, or pass by giving neither `price` nor `bundles`.

        In a sealed-bid auction the node reveals the bid for you when bidding has closed.

        Args:
            auction: The auction's id, or a unique prefix of the id.
            price: The bid in credits, for an auction of one lot. Default: none.
            bundles: The bids for an auction of several lots, each `{"lots": [...], "price":
                credits}`. At most one bundle wins. Default: none.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The bid's `position` in the log, and in `said` how it counted: sealed, placed, accepted
            or passed.
        """
        body = {"price": price, "bundles": list(bundles)}
        return cast(
            responses.AuctionBidDone,
            await self.ask("POST", f"/v1/auctions/{auction}/bids", body=body, key=key),
        )

    async def auction(self, auction: str) -> responses.Auction:
        """Get the current status of an auction.

        Args:
            auction: The auction's id, or a unique prefix of the id.

        Returns:
            The auction's `summary`, `terms`, `bids` and `awards`.
        """
        return cast(responses.Auction, await self.ask("GET", f"/v1/auctions/{auction}"))

    async def events(
        self, *topics: Topic, after: str | None = None
    ) -> AsyncGenerator[tuple[str, Document], None]:
        """Follow the node's events until you stop iterating. A lost connection resumes without a
        gap.

        Args:
            *topics: The kinds of events to receive. Default: log entries.
            after: Start after the event with this id. Default: start with the next event.

        Yields:
            Each event's name and its JSON data.
        """
        params: dict[str, Any] = {"topic": topics or None}
        if after is None:  # fix the start now, so that an early reconnect misses no event
            params["from"] = (await self.ask("GET", "/v1/status"))["position"] + 1
        async with aclosing(self._caller.follow("/v1/events", params, after)) as events:
            async for event in events:
                yield event

    async def prove(self, about: Subject, name: str = "") -> bytes:
        """Get a signed proof of a record, such as a task's result or an account's balance.

        A quorum of the committee's members has signed the proof, so anyone can check it offline.

        Args:
            about: The kind of thing to prove, such as `"result"` or `"account"`.
            name: Which thing: the id of a task, auction or evidence; a PeerId; or the name of a
                variable, capability or cell. Default: empty, as for `"members"`.

        Returns:
            A JSON document for `econode.check_proof` or `econode proof verify`.
        """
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
        """Call any route of the node's HTTP API. docs/reference/api.md lists the routes.

        Args:
            method: The HTTP method, such as `"GET"`.
            path: The route's path, such as `"/v1/stake"`.
            params: The query parameters; values of None are left out. Default: only the
                connection's committee.
            body: A value to send as JSON. Default: no body.
            key: Idempotency key. Calls with the same key take effect once, even after your program
                restarts. Default: a new key for each call.

        Returns:
            The decoded JSON response.
        """
        answer: Document = await self._caller.ask_json(method, path, params, body=body, key=key)
        return answer

    def memory(self, space: str = "private") -> AsyncMemory:
        """Address a space of notes, which several owners may share. See docs/reference/memory.md.

        Args:
            space: Its name on this node, or its address `KEEPER/NAME`. Default: `"private"`, which
                never leaves the node.

        Returns:
            The space's client. No request is sent yet.
        """
        return AsyncMemory(self._caller, space)

    def document(self, name: str, space: str = "private") -> AsyncDocument:
        """Address a shared document of counters, sets, maps and texts. See
        docs/extras/documents.md.

        Args:
            name: The document's name.
            space: As for `memory`. Default: `"private"`.

        Returns:
            The document's client. No request is sent yet.
        """
        return AsyncDocument(self._caller, name, space)

    from econode.client.files import files
    from econode.client.owner import owner
    from econode.client.polls import polls
    from econode.client.rules import rules
    from econode.tasks.record import jobs
