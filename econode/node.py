"""A running node, for programs without an event loop: `AsyncNode` without `await`."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, Unpack

from econode.actor import ActorRef
from econode.actor_calls import CALL_S, refer
from econode.asking import Explained, Wishes
from econode.async_node import AHEAD, AsyncNode, Document, Topic
from econode.barrier import Barrier
from econode.caller import Caller
from econode.cell import Cell
from econode.counter import Count
from econode.election import Leader
from econode.graphs import GraphResult, Job
from econode.lease import LEASE_S, Lease, hold_blocking
from econode.once import Once, do_once_blocking
from econode.proofs import Subject
from econode.script import ScriptResult
from econode.transport import finish, iterate
from econode.work import Accept, Done, Input, Result, Terms


class Node:
    """Each method is the one of `AsyncNode` with the same name, which says what it does."""

    def __init__(self, caller: Caller) -> None:
        self._caller, self._node = caller, AsyncNode(caller)

    def run(
        self,
        capability: str,
        data: Input,
        *,
        accept: Accept | None = None,
        key: str | None = None,
        **terms: Unpack[Terms],
    ) -> Result:
        return finish(self._node.run(capability, data, accept=accept, key=key, **terms))

    def run_script(
        self,
        source: str | bytes,
        data: bytes | str = b"",
        *,
        arguments: Sequence[str] = (),
        files: Mapping[str, bytes] | None = None,
        fuel: int | None = None,
        **terms: Unpack[Terms],
    ) -> ScriptResult:
        running = self._node.run_script(
            source, data, arguments=arguments, files=files, fuel=fuel, **terms
        )
        return finish(running)

    def map(
        self,
        capability: str,
        inputs: Iterable[Input],
        *,
        accept: Accept | None = None,
        ahead: int = AHEAD,
        **terms: Unpack[Terms],
    ) -> Iterator[Done]:
        return iterate(self._node.map(capability, inputs, accept=accept, ahead=ahead, **terms))

    def submit(
        self, capability: str, data: Input, *, key: str | None = None, **terms: Unpack[Terms]
    ) -> str:
        return finish(self._node.submit(capability, data, key=key, **terms))

    def wait(self, task: str, *, accept: Accept | None = None) -> Result:
        return finish(self._node.wait(task, accept=accept))

    def ask_for(
        self,
        capability: str,
        data: Input,
        *,
        accept: Accept | None = None,
        key: str | None = None,
        **wishes: Unpack[Wishes],
    ) -> Explained:
        return finish(self._node.ask_for(capability, data, accept=accept, key=key, **wishes))

    def plan_ask(self, capability: str, data: Input = b"", **wishes: Unpack[Wishes]) -> Document:
        return finish(self._node.plan_ask(capability, data, **wishes))

    def task(self, task: str) -> Document:
        return finish(self._node.task(task))

    def watch(self, task: str) -> Iterator[Document]:
        return iterate(self._node.watch(task))

    def logs(self, task: str, *, agent: str | None = None, offset: int = 0) -> Document:
        return finish(self._node.logs(task, agent=agent, offset=offset))

    def cancel(self, task: str) -> Document:
        return finish(self._node.cancel(task))

    def submit_graph(
        self, job: Job, *, folder: str | os.PathLike[str] = ".", key: str | None = None
    ) -> str:
        return finish(self._node.submit_graph(job, folder=folder, key=key))

    def run_graph(
        self, job: Job, *, folder: str | os.PathLike[str] = ".", key: str | None = None
    ) -> GraphResult:
        return finish(self._node.run_graph(job, folder=folder, key=key))

    def wait_graph(self, graph: str) -> GraphResult:
        return finish(self._node.wait_graph(graph))

    def graph(self, graph: str) -> Document:
        return finish(self._node.graph(graph))

    def get_receipt(self, graph: str) -> bytes:
        return finish(self._node.get_receipt(graph))

    def cancel_graph(self, graph: str) -> Document:
        return finish(self._node.cancel_graph(graph))

    def plan(
        self,
        capability: str,
        *,
        count: int = 1,
        budget: int | None = None,
        seconds: float | None = None,
        input_bytes: int = 0,
    ) -> Document:
        return finish(
            self._node.plan(
                capability, count=count, budget=budget, seconds=seconds, input_bytes=input_bytes
            )
        )

    def actor(self, address: str, *, seconds: float = CALL_S, key: str | None = None) -> ActorRef:
        return refer(self._caller, address, seconds, key, finish)

    def transfer(self, to: str, amount: int, *, key: str | None = None) -> Document:
        return finish(self._node.transfer(to, amount, key=key))

    def pay_all(self, payments: Mapping[str, int], *, key: str | None = None) -> Document:
        return finish(self._node.pay_all(payments, key=key))

    def set_data(self, namespace: str, key: str, value: bytes | None) -> Document:
        return finish(self._node.set_data(namespace, key, value))

    def get_data(self, namespace: str, key: str, peer: str | None = None) -> Document:
        return finish(self._node.get_data(namespace, key, peer))

    def get_cell(self, name: str, owner: str | None = None) -> Document:
        return finish(self._node.get_cell(name, owner))

    def set_cell(
        self,
        name: str,
        value: bytes | str,
        *,
        owner: str | None = None,
        expected: int | None = None,
        seconds: float | None = None,
        key: str | None = None,
    ) -> int:
        wanted = self._node.set_cell(
            name, value, owner=owner, expected=expected, seconds=seconds, key=key
        )
        return finish(wanted)

    def delete_cell(
        self, name: str, *, owner: str | None = None, expected: int | None = None
    ) -> None:
        finish(self._node.delete_cell(name, owner=owner, expected=expected))

    def watch_cell(self, name: str, owner: str | None = None) -> Iterator[Document]:
        return iterate(self._node.watch_cell(name, owner))

    def lock(
        self,
        name: str,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractContextManager[Lease]:
        """With `with`. Nothing can interrupt the block: a long one looks at `is_held`."""
        return hold_blocking(Lease(Cell(self._caller, name, owner), seconds), wait)

    def elect(
        self,
        name: str,
        value: str | None = None,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractContextManager[Lease]:
        return hold_blocking(Lease(Cell(self._caller, name, owner), seconds, value), wait)

    def leader(self, name: str, owner: str | None = None) -> Leader | None:
        return finish(self._node.leader(name, owner))

    def watch_leader(self, name: str, owner: str | None = None) -> Iterator[Leader | None]:
        return iterate(self._node.watch_leader(name, owner))

    def once(
        self,
        name: str,
        *,
        owner: str | None = None,
        seconds: float = LEASE_S,
        wait: float | None = None,
    ) -> AbstractContextManager[Lease | None]:
        return do_once_blocking(Once(Cell(self._caller, name, owner), seconds), wait)

    def barrier(
        self,
        name: str,
        parties: int,
        *,
        owner: str | None = None,
        party: str | None = None,
        wait: float | None = None,
    ) -> int:
        return Barrier(Cell(self._caller, name, owner), parties, party).cross_blocking(wait)

    def count(self, name: str, by: int = 1, *, owner: str | None = None) -> Count:
        return finish(self._node.count(name, by, owner=owner))

    def open_auction(self, order: Document, *, key: str | None = None) -> Document:
        return finish(self._node.open_auction(order, key=key))

    def bid(
        self,
        auction: str,
        price: int | None = None,
        bundles: Iterable[Document] = (),
        *,
        key: str | None = None,
    ) -> Document:
        return finish(self._node.bid(auction, price, bundles, key=key))

    def auction(self, auction: str) -> Document:
        return finish(self._node.auction(auction))

    def events(self, *topics: Topic, after: str | None = None) -> Iterator[tuple[str, Document]]:
        return iterate(self._node.events(*topics, after=after))

    def prove(self, about: Subject, name: str = "") -> bytes:
        return finish(self._node.prove(about, name))

    def ask(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, Any] | None = None,
        body: Any = None,
        key: str | None = None,
    ) -> Document:
        return finish(self._node.ask(method, path, params=params, body=body, key=key))
