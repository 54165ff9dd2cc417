"""Handlers of the routes about commands."""

from typing import Annotated

from fastapi import Path, Query, Request, Response
from fastapi.responses import StreamingResponse

from econode.schemas.commands import ON_CHARS_MAX, CheckReport
from econode.schemas.starts import StartPlan, StartShown
from econode.schemas.sweeps import SweepPlan, SweepReceipt, SweepTurn
from node.api.bodies import answer, parse
from node.api.checks import Prefix
from node.api.handlers.base import Handlers, handles
from node.exec import routes
from node.exec.buyer.bids import BidRequest, Bids
from node.exec.buyer.chains import Chains
from node.exec.buyer.inspector import Inspector
from node.exec.buyer.mover import Mover
from node.exec.buyer.purchases import CommandPurchases
from node.exec.buyer.queues import QueueViews
from node.exec.buyer.sweeps import Sweeps
from node.exec.buyer.verdicts import CommandVerdicts
from node.exec.http.outputs import CommandResults
from node.exec.http.uploaded_commands import CommandOrders
from node.exec.http.uploaded_steps import CommandSteps
from node.exec.schemas import CommandOrder, StepOrder
from node.routes.route import BYTES
from node.schemas.peer_ids import read_peer_id
from node.tasks.jobs.service import Jobs

_Seller = Annotated[
    str | None, Query(min_length=1, max_length=64, description="The only PeerId to ask.")
]
_On = Annotated[
    str | None,
    Query(min_length=1, max_length=ON_CHARS_MAX, description="The only sellers to ask: `bob,cy`."),
]
_Cores = Annotated[int, Query(ge=1, le=512, description="The cores that it reserves.")]
_Urgent = Annotated[bool, Query(description="Whether it will bid for the next turn.")]
_Name = Annotated[
    str | None, Query(min_length=1, max_length=100, description="The name of its job.")
]
_Folder = Annotated[
    str | None, Query(min_length=1, max_length=4_096, description="The folder in which it starts.")
]
_Offset = Annotated[int, Query(ge=0, le=1 << 50, description="An earlier `next_offset`.")]
_Step = Annotated[
    str, Path(pattern="^[0-9a-f]{14}$", max_length=14, description="The `step` of an output.")
]
_Wait = Annotated[bool, Query(description="Wait up to ten seconds for news.")]
_Path = Annotated[
    str | None, Query(min_length=1, max_length=3_000, description="The only file or folder to get.")
]
_Prices = Annotated[bool, Query(description="Add each machine's price and load over time.")]
_First = Annotated[
    int | None, Query(ge=0, le=1 << 50, description="List the inputs from this index on.")
]
_Failed = Annotated[bool, Query(description="List only the failed inputs, with their names.")]
_Input = Annotated[
    int | None, Query(ge=0, le=1 << 50, description="The index of a detached sweep's input.")
]
_Local = Annotated[bool, Query(description="Ask no partner.")]


class CommandHandlers(Handlers):
    """Handles the HTTP requests about commands."""

    @handles(routes.BIDS)
    async def _list_bids(
        self,
        seller: _Seller = None,
        on: _On = None,
        cores: _Cores = 1,
        urgent: _Urgent = False,
        name: _Name = None,
        folder: _Folder = None,
    ) -> Response:
        """Ask the sellers whether they take a command now, and at which price."""
        only_seller = read_peer_id(seller, "seller") if seller else None
        wish = BidRequest(cores, urgent, name or "", folder or "")
        if on is not None:
            return answer(await self._node.services[Bids].collect_named(on, wish))
        return answer(await self._node.services[Bids].collect(only_seller, wish))

    @handles(routes.START)
    async def _start(self, request: Request) -> Response:
        """Run a command at a partner, with uploaded files. It responds once the partner has all."""
        order = parse(await request.body(), CommandOrder)
        return answer(await self._node.services[CommandOrders].start(order))

    @handles(routes.OUTPUT)
    async def _read_output(
        self, prefix: Prefix, offset: _Offset = 0, wait: _Wait = False
    ) -> Response:
        """Get the next part of a command's output, and at its end the exit code."""
        results = self._node.services[CommandResults]
        return answer(await results.read_output(prefix.lower(), offset, wait))

    @handles(routes.START_STEP)
    async def _start_step(self, prefix: Prefix, request: Request) -> Response:
        """Run a further command in a running job or workspace. It responds once that has begun."""
        order = parse(await request.body(), StepOrder)
        return answer(await self._node.services[CommandSteps].start(prefix.lower(), order))

    @handles(routes.STEP)
    async def _read_step(self, prefix: Prefix, step: _Step, offset: _Offset = 0) -> Response:
        """Get the next part of a step's output. It waits up to ten seconds for some."""
        return answer(await self._node.services[CommandSteps].read(prefix.lower(), step, offset))

    @handles(routes.KILL_STEP)
    async def _kill_step(self, prefix: Prefix, step: _Step) -> Response:
        """Kill a step. Its job goes on."""
        await self._node.services[CommandSteps].kill(prefix.lower(), step)
        return answer(await self._node.services[Jobs].show(prefix.lower()))

    @handles(routes.CHANGES)
    async def _list_changes(self, prefix: Prefix) -> Response:
        """List the paths that a command has written or deleted."""
        return answer(await self._node.services[CommandResults].list_changes(prefix.lower()))

    @handles(routes.FILES)
    async def _read_files(self, prefix: Prefix, path: _Path = None) -> Response:
        """Download a command's changed files as a tar archive, without links.

        The seller chooses their names and their content, so unpack them into an empty folder.
        """
        pieces = await self._node.services[CommandResults].read_archive(prefix.lower(), path)
        return StreamingResponse(pieces, media_type=BYTES)

    @handles(routes.LOG)
    async def _show_log(self, prefix: Prefix, index: _Input = None) -> Response:
        """Get the end of a command's output from its seller."""
        return answer(await self._node.services[CommandPurchases].read_log(prefix.lower(), index))

    @handles(routes.USAGE)
    async def _show_usage(self, prefix: Prefix) -> Response:
        """Get a command's use of CPU and memory over time."""
        return answer(await self._node.services[Inspector].read_usage(prefix.lower()))

    @handles(routes.COVER)
    async def _cover(self, prefix: Prefix) -> Response:
        """Put a week's price of a detached job into escrow, so that this node may be off."""
        return answer(await self._node.services[CommandPurchases].cover(prefix.lower()))

    @handles(routes.SWEEP)
    async def _show_sweep(
        self, prefix: Prefix, first: _First = None, failed: _Failed = False
    ) -> Response:
        """Show where the inputs of an `exec --each` are, and how each has ended."""
        sweeps = self._node.services[Sweeps]
        if failed:
            return answer(await sweeps.show_failed(prefix.lower(), first or 0))
        return answer(sweeps.show(prefix.lower(), first))

    @handles(routes.SWEEP_TURN)
    async def _take_turn(self, prefix: Prefix, request: Request) -> Response:
        """Report the progress of an attended `exec --each`, and get the next runs to start."""
        turn = parse(await request.body(), SweepTurn)
        return answer(await self._node.services[Sweeps].take_turn(prefix.lower(), turn))

    @handles(routes.PLAN_START)
    async def _plan_start(self, prefix: Prefix, request: Request) -> Response:
        """Say which jobs a detached job follows, or to which sellers it may move while it waits."""
        plan = parse(await request.body(), StartPlan)
        job = self._node.services[Jobs].get_own(prefix.lower())
        if plan.chain is not None:
            is_alone = await self._node.services[Chains].accept(job, plan.chain)
            return answer(StartShown(needs_node=not is_alone))
        await self._node.services[Mover].accept(job, plan.spares)
        return answer(StartShown(needs_node=False))

    @handles(routes.BEGIN_SWEEP)
    async def _begin_sweep(self, prefix: Prefix, request: Request) -> Response:
        """Have the node hand a job's inputs to its arrays. Only a job's first plan counts."""
        plan = parse(await request.body(), SweepPlan)
        return answer(await self._node.services[Sweeps].begin(prefix.lower(), plan))

    @handles(routes.SWEEP_RECEIPT)
    async def _note_sweep_fetched(self, prefix: Prefix, request: Request) -> Response:
        """Mark a detached `exec --each` as fetched."""
        receipt = parse(await request.body(), SweepReceipt)
        return answer(self._node.services[Sweeps].note_fetched(prefix.lower(), receipt.done))

    @handles(routes.CHECKS)
    async def _note_check(self, prefix: Prefix, request: Request) -> Response:
        """Report a check of `exec --check`, and get the sellers' records."""
        report = parse(await request.body(), CheckReport)
        return answer(self._node.services[CommandVerdicts].take(prefix.lower(), report))

    @handles(routes.QUEUES)
    async def _list_queues(self, local: _Local = False, prices: _Prices = False) -> Response:
        """List the commands that run or wait on this machine, and at its partners."""
        return answer(await self._node.services[QueueViews].list_queues(local, prices))

    @handles(routes.DRAIN)
    async def _drain(self) -> Response:
        """Neither accept nor start a command for ten seconds. Repeat it until none runs."""
        return answer(self._node.services[QueueViews].drain())

    @handles(routes.CANCEL_GUEST)
    async def _cancel_guest(self, prefix: Prefix) -> Response:
        """Stop a guest's job on this machine. It gets TERM, and is killed a minute later."""
        return answer(self._node.services[QueueViews].cancel(prefix.lower()))
