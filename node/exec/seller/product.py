"""Sells commands: checks each order, and puts it into the machine's queue.

Commands have the price and the buyers of this node's functions.
"""

import os
from collections.abc import Awaitable, Callable

import trio

from crdt.facts.resources import Amounts
from econode.exec.formats import manifest, messages
from econode.exec.formats.container_paths import find_mount_obstacle
from econode.exec.formats.messages import PRODUCT, Order, Outcome
from econode.exec.formats.queue_messages import NAME_CHARS_MAX, NO_BID, RESERVE, Add
from econode.exec.formats.revisions import REVISION_MIN, TOO_OLD
from econode.formats.direct_packs import PackHead, decode_input
from econode.formats.pack_format import InvalidPack
from econode.text.json_text import name_command
from econode.text.quantities import format_count
from identity.errors import InvalidBytes, InvalidSchema
from node.agents.capabilities import SoldCapabilities
from node.calls.products import CallFailed, CallWork, Product, StoredProduct
from node.calls.seller import CallSeller
from node.calls.stored_calls import StoredCall
from node.exec.queue.pricing import Pricing
from node.exec.queue.records import FollowerWait, RunRecord, SaleRecord
from node.exec.queue.sale import Sale
from node.exec.queue.selling import DRAINING, HostedSales
from node.exec.queue.store import RunStore
from node.exec.seller.execution import (
    TOO_LARGE,
    CommandRunner,
    count_promised_gpus,
)
from node.exec.seller.rights import LOST_MACHINE, ContainerRights
from node.exec.seller.storage import COMMANDS_MAX, BuyerStorage, CommandStorage
from node.machine.clock import read_clock_ms, read_elapsed_ms
from node.place import NodeContext
from protocols.calls.messages import WINDOW_MAX, RunBid
from protocols.calls.rates import Rates
from protocols.calls.timed import TimeMeter
from protocols.exec.urgency import raise_rate

_NOT_AGREED = "its owner has not agreed to run commands, and can by `econode share --commands`"
_to_thread = trio.to_thread.run_sync


class _CommandProduct:
    name = "commands"

    def __init__(
        self, functions: Product, cores: int, run: Callable[[CallWork], Awaitable[None]]
    ) -> None:
        self.rates = Rates(0, 0, functions.rates.per_output)
        self.jobs = min(functions.jobs, cores)
        self.serves = functions.serves
        self._run = run

    def make_meter(self, data: bytes) -> TimeMeter:
        return TimeMeter(data, read_elapsed_ms)

    async def run(self, work: CallWork) -> None:
        await self._run(work)


class CommandSales(StoredProduct):
    id = PRODUCT

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._rights = node.services[ContainerRights]
        self._runner = node.services[CommandRunner]
        self._sales = node.services[HostedSales]
        self._storage = node.services[CommandStorage]
        self._store = node.services[RunStore]

    async def load(self) -> None:
        await self._sales.restore(self._runner)
        if not self._store.is_unreadable:
            await self._storage.load_spaces()

    def make_product(self, timed: Product) -> Product | str:
        return self.find_obstacle() or _CommandProduct(
            timed, self._offers.resources.cores, self._sell
        )

    def find_obstacle(self) -> str:
        """Why this machine takes no commands even while it is shared; empty if it does."""
        if not self._rights.is_enabled:
            return _NOT_AGREED
        if self._store.is_unreadable:
            return "its queue cannot be read; its owner can see why in `econode status`"
        if self._sales.is_draining:
            return DRAINING
        return self._rights.obstacle or ""

    def make_bid(self, buyer: bytes, posted: Rates) -> RunBid:
        group = self._sales.find_group(buyer)
        return self._node.services[Pricing].make_bid(buyer, group, posted.per_output)

    def accepts_rates(self, buyer: bytes, posted: Rates, named: Rates, data: bytes) -> bool:
        try:
            head, (item,) = decode_input(data)
            order: Order = messages.decode(item, Order)
        except InvalidPack, InvalidBytes, ValueError:
            return True  # `_sell` rejects it, and names the cause
        rate = posted.per_output if order.rate is None else order.rate
        if named != Rates(0, 0, raise_rate(rate, order.bid)).scale_to_cores(head.cores):
            return False
        return self._node.services[Pricing].accepts(buyer, rate, posted.per_output)

    async def _sell(self, work: CallWork) -> None:
        await trio.lowlevel.checkpoint_if_cancelled()
        sale = self._sales.find(work.buyer, work.run)
        if sale is None and (run := self._sales.runs[work.buyer].get(work.run)):
            # Its buyer has sent it again, since a restart of release 0.4.0 lost the call.
            ending = run.record.outcome or Outcome(failure="another command has its id")
            await work.emit(messages.encode(Outcome(ending.exit_code, ending.failure)))
            return
        if not work.run or (sale and sale.call.is_released):
            raise CallFailed("failed", "the command has no id of its own")
        if sale is None:
            try:
                await self._accept(work)
            except (InvalidPack, InvalidBytes, ValueError) as error:
                raise CallFailed("rejected", str(error), "InvalidOrder") from None
            except OSError as error:
                raise CallFailed("failed", str(error.strerror)) from None
        await self._sales.carry_out(work)

    async def _accept(self, work: CallWork) -> None:
        call = self._node.services[CallSeller].stored_calls.get(work)
        head, (data,) = decode_input(work.data)
        work.data = b""  # from now on it is on disk
        order: Order = messages.decode(data, Order)
        _check_order(order)
        # A job that has left this queue for a seller that then refused it is no new work.
        is_new = (work.buyer, order.job) not in self._sales.withdrawn_jobs
        if order.revision < REVISION_MIN and is_new:
            raise CallFailed(
                "failed", f"your own machine {TOO_OLD}; upgrade it, and restart its node"
            )
        call.hold_tab()
        record = self._make_record(call, head, order)
        if refusal := self._find_refusal(work.buyer, order, record):
            raise CallFailed("failed", refusal)
        space = self._storage.open_space(work.buyer)
        async with space.accepting:
            await self._make_room(work.buyer, space, 1, len(data))
            if work.run in space.commands:
                raise InvalidSchema("another command has its id")
            sale = self._sales.open(call, record, bytes(data), self._runner)
            runs = {} if order.is_array else {work.run: _make_run(sale, order.manifests, len(data))}
            await self._sales.add(sale, runs, is_last=not order.is_array)

    async def add_members(self, sale: Sale, request: Add) -> None:
        """Store and queue further commands of an array. Raises OSError or InvalidBytes."""
        buyer = sale.call.buyer
        space = self._storage.open_space(buyer)
        async with space.accepting:
            members = {x.run: x for x in request.members if x.run not in space.commands}
            for member in members.values():
                manifest.check_size(member.manifest)
            encoded = {id_: messages.encode(member) for id_, member in members.items()}
            await self._make_room(buyer, space, len(members), sum(map(len, encoded.values())))
            # A follower's buyer may replace its inputs for as long as it waits.
            is_open = sale.record.is_open or sale.record.wait is not None
            if not (sale.record.is_array and is_open):
                if members:
                    raise OSError(0, "it takes no further commands for this job")
                return
            if members and self._would_exceed_width(sale, len(members)):
                raise OSError(0, f"this job pays for at most {sale.record.width} cores at once")
            runs = {}
            for id_, data in encoded.items():
                self._store.put(("member", buyer, id_), data)
                manifests = sale.record.manifest, members[id_].manifest
                runs[id_] = _make_run(sale, manifests, len(data))
            await self._sales.add(sale, runs, request.is_last)

    def _would_exceed_width(self, sale: Sale, count: int) -> bool:
        tally = sale.tally()
        _, cores, _ = sale.record.needs
        wanted = cores * (tally.waiting + tally.started + count)
        return min(wanted, self._sales.count_cores(), WINDOW_MAX) > sale.record.width

    async def _make_room(self, buyer: bytes, space: BuyerStorage, count: int, size: int) -> None:
        """Raise OSError unless so many commands, whose orders have this size, can be kept."""
        if refusal := self._sales.find_refusal(buyer, count):
            raise OSError(0, refusal)
        if len(space.commands) + count > COMMANDS_MAX:
            await space.drop_commands(fetched_too=True)
        if len(space.commands) + count > COMMANDS_MAX:
            detail = f"it keeps at most {COMMANDS_MAX:,} commands of one account"
            raise OSError(0, f"{detail}; run `econode job fetch --all`")
        await self._storage.ensure_free_bytes(space, size)
        await _to_thread(space.store.sync)  # a stored order is useless without its files

    def _make_record(self, call: StoredCall, head: PackHead, order: Order) -> SaleRecord:
        width = max(1, head.cores)
        borrows = order.borrows and not order.is_array
        cores = 1 if borrows else min(order.cores or width, width)
        words = (
            word[:NAME_CHARS_MAX].decode(errors="replace")
            for word in (*order.entry_point, *order.argv)[:100]
        )
        terms = call.read_terms()
        may_bid = terms.rates.per_output or call.buyer in self._node.own_machines
        return SaleRecord(
            job=order.job,
            command=name_command(words, NAME_CHARS_MAX),
            path=order.path,
            manifest=order.manifests[0],
            included=order.included,
            created_ms=read_clock_ms(),
            terms=terms,
            bid=order.bid if may_bid else NO_BID,
            width=width,
            needs=Amounts(head.memory_bytes, cores, self._count_gpus(call.buyer, order)),
            borrows=borrows,
            may_retry=order.may_retry,
            is_array=order.is_array,
            is_bulk=order.is_one_of_many,
            may_pause=order.is_array,
            awaits_recovery=order.awaits_recovery,
            wait=FollowerWait() if order.follows else None,
        )

    def _count_gpus(self, buyer: bytes, order: Order) -> int:
        """The GPUs to reserve. A buyer with the grant gets some unless it declines."""
        granted = len(self._rights.read_grants(buyer).gpus)
        if not granted or order.gpus == 0:
            return 0
        if order.gpus is None and self._offers.sharing.gpus_shared:
            return 0
        ready = max(1, len(self._rights.list_ready_gpus()))
        return order.gpus or (1 if order.is_one_of_many else ready)

    def _find_refusal(self, buyer: bytes, order: Order, record: SaleRecord) -> str:
        if buyer in self._node.lost_machines:
            return LOST_MACHINE
        if (granted := len(self._rights.read_grants(buyer).gpus)) < count_promised_gpus(order):
            return f"it now gives you {format_count(granted, 'GPU')}; run the command again"
        if not self._node.executor.could_fit(record.needs):
            return TOO_LARGE
        # The width bounds the bill, and scales the time that may stay unsigned.
        cores = min(self._sales.count_cores(), WINDOW_MAX)
        if record.width > cores or (record.borrows and record.width < cores):
            return f"it now shares {cores} cores, and not {record.width}; run the command again"
        return find_mount_obstacle(os.fsdecode(order.path))


def _check_order(order: Order) -> None:
    if len(order.job) != 32:
        raise InvalidSchema("the command has no id")
    if NO_BID < order.bid < RESERVE:
        raise InvalidSchema(f"expected a bid of at least {RESERVE}, got {order.bid}")
    if order.image and order.system:
        raise InvalidSchema("expected an image or a system, got both")
    for recipe in (*order.manifests, order.included):
        manifest.check_size(recipe)


def _make_run(sale: Sale, manifests: tuple[bytes, ...], order_bytes: int) -> RunRecord:
    record = sale.record
    stored_bytes = order_bytes + sum(map(len, (*manifests, record.included, record.path)))
    return RunRecord(
        record.job, record.path, manifests, record.included, sale.call.id, order_bytes=stored_bytes
    )
