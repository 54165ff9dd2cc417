"""Describes the machines of the pool: their cores, memory, GPUs, models and load."""

from msgspec.structs import replace

from crdt.facts.resources import Resources
from econode.exec.formats.messages import PRODUCT
from econode.machine.platforms import MACHINE
from econode.runtime.function_call import CAPABILITY
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.capabilities import SoldCapabilities
from node.calls.listings.service import Listings
from node.calls.market import replace_unprintable
from node.exec.buyer.bids import Bids
from node.exec.seller.product import CommandSales
from node.membership.names.service import Naming
from node.models.shelf import Shelf
from node.monitoring.partners.loads import CommandQuotes, Loads
from node.monitoring.partners.schemas import Pool, PoolMachine
from node.monitoring.partners.service import PartnerService
from node.place import NodeContext
from node.schemas.status import Partner
from protocols.calls.messages import Quote
from protocols.calls.timed import compute_functions_id

POOL_PARTNERS_MAX = 256


class PoolView:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._loads = node.services.share(Loads(node))
        self._commands = node.services.share(CommandQuotes(node))

    async def describe(self) -> Pool:
        """Describe this machine and its partners. Waits briefly for the partners' loads."""
        node = self._node
        listing = node.services[PartnerService].describe(POOL_PARTNERS_MAX)
        partners = {parse_peer_id(partner.peer_id): partner for partner in listing.partners}
        offers = node.services[Listings].list_offers()
        function_products = {
            seller: compute_functions_id(capability.id)
            for seller in partners
            for capability in offers.get(seller, ())
            if capability.name == CAPABILITY
        }
        self._commands.ask(dict.fromkeys(function_products, PRODUCT))
        quotes = await self._loads.fetch_quotes(function_products)
        command_quotes = await self._commands.await_quotes()
        models = node.services[PartnerService].list_models()
        machines = [_describe_this_machine(node, listing.own_offers)]
        for key, partner in partners.items():
            machine = _describe_partner(node, key, partner, models.get(key, []))
            if key in command_quotes:
                machine = _add_commands(machine, command_quotes[key])
            machines.append(_add_load(machine, quotes[key]) if key in quotes else machine)
        return Pool(tuple(machines), listing.count + 1)


def _describe_this_machine(node: NodeContext, offer_words: tuple[str, ...]) -> PoolMachine:
    offers = node.services[SoldCapabilities]
    peer = compute_peer_id(node.key.public)
    memory_bytes, cores, gpus = offers.resources.amounts
    is_shared = False
    for capability in offers.list_offered():
        if capability.name == CAPABILITY:
            is_shared = True
            cores = min(cores, node.executor.get_load(capability.id).workers)
    busy_cores = min(cores, node.executor.count_busy())
    commands_obstacle = node.services[CommandSales].find_obstacle() if is_shared else ""
    return PoolMachine(
        peer_id=peer,
        name=node.services[Naming].list_shown().get(peer),
        relation="this",
        online=True,
        offers=offer_words,
        models=tuple(sorted(node.services[Shelf].own)),
        cores=cores,
        memory_bytes=memory_bytes,
        gpus=gpus,
        busy_cores=busy_cores,
        free_cores=cores - busy_cores,
        obstacle=offers.suspension_reason,
        processor=MACHINE,
        runs_commands=is_shared and not (commands_obstacle or offers.suspension_reason),
        commands_obstacle=commands_obstacle,
    )


def _describe_partner(
    node: NodeContext, key: bytes, partner: Partner, models: list[str]
) -> PoolMachine:
    resources = node.services[Listings].find_resources(key) or Resources()
    memory_bytes, cores, gpus = resources.amounts
    return PoolMachine(
        peer_id=partner.peer_id,
        name=partner.name,
        relation="own" if key in node.own_machines else "partner",
        online=partner.online,
        offers=partner.offers,
        models=tuple(sorted(models)),
        cores=cores,
        memory_bytes=memory_bytes,
        gpus=gpus,
        blocked=partner.blocked,
        link=partner.link,
        processor=node.services[Bids].read_machine(key),
    )


def _add_commands(machine: PoolMachine, quote: Quote) -> PoolMachine:
    if quote.rates is not None:
        return replace(machine, runs_commands=True)
    obstacle = replace_unprintable(quote.detail)
    return replace(machine, runs_commands=False, commands_obstacle=obstacle)


def _add_load(machine: PoolMachine, quote: Quote) -> PoolMachine:
    if quote.rates is None:
        return replace(machine, obstacle=replace_unprintable(quote.detail))
    if not (quote.slots and quote.capacity):
        return machine
    cores = min(quote.slots, machine.cores or quote.slots)
    busy_slots = max(0, quote.slots - quote.capacity.free_slots)
    busy_cores = min(cores, busy_slots)
    return replace(machine, cores=cores, busy_cores=busy_cores, free_cores=cores - busy_cores)
