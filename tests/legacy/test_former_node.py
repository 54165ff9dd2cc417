"""A program written for a0f79c0 can still build a node, run it and use its parts and services."""

import re
from contextlib import asynccontextmanager
from itertools import takewhile
from types import SimpleNamespace

import httpx
import msgspec
import pytest
import trio

from crdt.facts import Rejected
from crdt.tasks import TaskRow
from identity.keys import PrivateKey, compute_peer_id
from node.consensus.account import Account
from node.consensus.vote_log import VoteLog
from node.home.config_file import load_config
from node.home.folder import Home
from node.ledger.ledger import Ledger
from node.machine.clock import read_clock_ms
from node.node import Node
from node.problem import Problem
from protocols.economy.operations.operation import Bond, Transfer
from protocols.genesis import Allotment, Genesis, Member
from protocols.submitter import Submitter
from tests.legacy import record
from tests.legacy.former import old, take
from tests.waiting import until

KEY, AGENT = PrivateKey(bytes([1]) * 32), PrivateKey(bytes([2]) * 32)
OTHER = AGENT.public
CONFIG = """
[network]
listen = ["/ip4/127.0.0.1/tcp/0"]
multicast = false
"""


@asynccontextmanager
async def run_node(folder):
    """A committee of one, started as `open_node` of a0f79c0 did it."""
    home = Home(folder)
    home.blobs_path.mkdir()
    home.config_path.write_text(CONFIG)
    member = Member(compute_peer_id(KEY.public), "/ip4/127.0.0.1/tcp/1", 100_000, 100_000)
    accounts = (Allotment(compute_peer_id(OTHER), 100_000),)
    genesis = Genesis(name="old", created_ms=read_clock_ms(), members=(member,), accounts=accounts)
    network, config = genesis.compute_network_id(), load_config(home.config_path, {})
    async with Ledger.open(home.ledger_path, network) as ledger:
        vote_log = VoteLog(home.votes_path, network, KEY.public)
        try:
            node = old(lambda: Node(home, config, KEY, genesis, ledger, vote_log))
            await node.start()
            async with trio.open_nursery() as nursery:
                await nursery.start(node.executor.run)
                await nursery.start(node.transport.run)
                node.update_peers()
                async with trio.open_nursery() as running:  # ends before its transport does
                    running.start_soon(node.run)
                    yield node
                    running.cancel_scope.cancel()
                nursery.cancel_scope.cancel()
        finally:
            vote_log.close()


def make_service(node):
    return take("node.owner_service:Service")(node, trio.Event())


async def test_a_committee_service_orders_and_tells(tmp_path):
    async with run_node(tmp_path) as node:
        place, me = node.main, compute_peer_id(KEY.public)
        make = take("node.node_service:PlaceService")
        service = old(lambda: make(place))
        ordered = await old(lambda: service.order(Transfer(OTHER, 5)))
        sent = await place.account.submit(Transfer(OTHER, 7))
        assert await old(lambda: service.finish(sent)) is sent
        await old(lambda: service.wait_certified(sent.position))
        assert place.chain.state.stake.get(OTHER, "free") == 100_012
        assert await old(lambda: node.ledger.find_position(place.id, 2**62)) >= ordered.position
        assert await old(lambda: node.ledger.find_position(place.id, 0)) is None
        assert (await old(lambda: service.views()))[0] >= sent.position
        assert old(lambda: service.views.get_id()) == place.id
        facts = await old(lambda: service.stake_facts(me, 10, None))
        assert facts == await service.views.stake_facts(me, 10, None)
        with old(lambda: service.watch_views()) as watch:
            assert (await watch.next())[1]
        feed_views = take("node.feeds:feed_views")
        with old(lambda: feed_views(node=service)) as read:
            assert (await read()).startswith(b"event: views")
        news = service.news.get_next()
        old(lambda: service.on_transferred(None))
        assert news.is_set()


async def test_tasks_are_submitted_and_listed(tmp_path):
    async with run_node(tmp_path) as node:
        place, owner = node.main, make_service(node)
        service, request = owner.at("main"), take("node.service:TaskRequest")
        offered = take("crdt.facts:OfferedCapability")(bytes(32), "count", "1", "accepted")
        offer = take("protocols.economy.operations:Offer")((offered,))
        submitter = Submitter(place.committee, AGENT, place.chain.get_next_nonce(OTHER))
        agent = Account(node.driver, place.seat, submitter)
        node.driver.add_listener(place.id, agent)
        for body in (Bond(50_000), offer):
            await (await agent.submit(body)).wait()
        blob = await node.blobs.store.put(b"input")
        tasks = [request(capability="count", input=blob.hex())]
        make_specs = take("node.task_specs:make_specs")
        (spec,) = old(lambda: make_specs(place, tasks, 50, 600_000))
        assert (spec.input, spec.budget, spec.duration_ms) == (blob, 50, 600_000)
        with pytest.raises(Problem, match="blob"), pytest.deprecated_call():
            make_specs(place, [request(capability="count", input="0" * 64)], 50, 600_000)
        (task,) = (await old(lambda: service.submit_tasks(tasks, 50, 600_000))).tasks
        make_history = take("node.place_history:PlaceHistory")
        history = old(lambda: make_history(place, service, owner.proofs))
        (found,) = (await old(lambda: history.tasks(None, 10, None))).tasks
        assert (found.id, found.budget) == (task, 50)
        assert (await old(lambda: history.tasks(state="settled", limit=9, cursor=None))).tasks == ()
        read, where = take("node.ledger_history:read_newest"), (node.home.ledger_path, place.id)
        (row,) = old(lambda: read(*where, TaskRow, state=None, limit=5, before=None)).rows
        assert old(lambda: read(*where, TaskRow, state="settled", limit=5, before=None)).rows == []
        assert old(lambda: service.describe_task(row)).id == task


async def test_the_services_are_found_and_made_as_before(tmp_path):
    async with run_node(tmp_path) as node:
        place, owner = node.main, make_service(node)
        service = owner.at("main")

        def read(name):
            return getattr(service, name)

        for name in ("auctions", "crossings", "history", "market", "upgrades"):
            found = old(lambda x=name: getattr(owner, f"{x}_of")("main"))
            is_extra = name in ("auctions", "history", "market")
            assert found is (old(lambda x=name: read(x)) if is_extra else read(name))
        await until(place.chain.state.announced)  # else the two answers may differ by it
        upgrades = old(lambda: take("node.place_upgrades:PlaceUpgrades")(place, service.order))
        assert await old(lambda: upgrades.upgrades()) == await service.upgrades.show()
        crossings = old(lambda: take("node.crossing_service:PlaceCrossings")(place))
        assert await old(lambda: crossings.crossings()) == await service.crossings.list()
        with pytest.raises(Problem, match="transfer"):
            await old(lambda: crossings.crossing("0" * 64))
        auctions = old(lambda: take("node.place_auctions:PlaceAuctions")(place, of=service))
        with pytest.raises(Problem, match="auction"):
            await auctions.show("0" * 64)
        desk = old(lambda: take("node.evidence_desk:EvidenceDesk")(node, service.order))
        assert vars(desk) == vars(owner.evidence)


async def test_one_service_has_both_the_market_and_the_variables(tmp_path):
    async with run_node(tmp_path) as node:
        place, service = node.main, make_service(node).at("main")
        market = old(lambda: take("node.place_market:PlaceMarket")(place))
        both = old(lambda: take("node.place_variables:PlaceVariables")(place, service.order))
        terms = take("crdt.facts_market:VariableTerms")
        credits = {"pool": 100, "reserve": 1, "cap": 50, "deposit": 10}
        times = dict.fromkeys(("term_ms", "bid_ms", "reveal_ms"), 60_000)
        for name, each in (("first", market), ("second", both)):
            wanted = terms(name=name, choices=("a", "b"), initial=0, rounds=1, **credits, **times)
            opened = await old(lambda x=each, y=wanted: x.open_variable(y))
            assert (await old(lambda x=each, y=name: x.variable(y))).summary.id == opened.id
            assert (await old(lambda x=each, y=name: x.variable_history(y))).events
            with pytest.raises(Problem, match="not the winner"):
                await old(lambda x=each, y=name: x.set_variable(y, "b"))
        assert len((await old(lambda: market.variables())).variables) == 2
        assert await old(lambda: both.halts(None, 5, None)) == await market.halts(None, 5, None)


async def test_the_parts_of_a_node_are_found_and_made_as_before(tmp_path):
    async with run_node(tmp_path) as node:
        place = node.main
        for name in ("agent", "announcer", "anomalies", "bidder", "reporter", "solver"):
            part = old(lambda x=name: getattr(node.staff[place.id], x))
            assert old(lambda x=name: getattr(place, x)) is part
        list_capabilities = take("node.agent:list_capabilities")
        assert old(lambda: list_capabilities(config=node.config)) == list_capabilities(node.config)
        telemetry = old(lambda: take("node.telemetry:Telemetry")(node))
        telemetry.meter(place)
        assert b'committee="main"' in telemetry.render()
        finder = old(lambda: take("node.agent_findings:Finder")(place, {}, lambda: None))
        parts = [
            old(lambda: take("node.agent:Agent")(place)),
            old(lambda: take("node.bidder:Bidder")(place, bytes(32))),
            old(lambda: take("node.card_writer:CardWriter")(node)),
            old(lambda: take("node.homing:Homing")(node)),
        ]
        async with trio.open_nursery() as nursery:
            finder.start(nursery, {})
            nursery.start_soon(lambda: old(lambda: place.run()))
            for part in parts:
                nursery.start_soon(part.run)
            await (await place.account.submit(Transfer(OTHER, 1))).wait()
            nursery.cancel_scope.cancel()


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
async def test_a_running_node_has_each_recorded_member(tmp_path):
    async with run_node(tmp_path) as node:
        service = make_service(node)
        instances = [
            ("a0f79c0", "node.node:Node", node),
            ("a0f79c0", "node.place:Place", node.main),
            ("a0f79c0", "node.service:NodeService", service),
            ("a0f79c0", "node.owner_service:Service", service),
            ("a0f79c0", "node.node_service:PlaceService", service.at("main")),
            ("a0f79c0", "node.place_views:PlaceViews", service.at("main")),
            ("a0f79c0", "node.place_market:PlaceMarket", service.at("main").variables),
            ("a0f79c0", "node.service_market:MarketService", service.at("main").market),
            ("6d703e8", "node.node:Node", node),
            ("6d703e8", "node.owner.committee:CommitteeService", service.at("main")),
            ("6d703e8", "node.owner.service:NodeService", service),
            ("6d703e8", "node.staff:Staff", node.staff[node.main_id]),
        ]
        for commit, target, instance in instances:
            module, name = target.split(":")
            entries = record.read(commit)[module]
            members = takewhile(lambda each: each[0] == ".", entries[entries.index(name) + 1 :])
            names = [re.match(r"\.(\w+)", each)[1] for each in members]
            assert len(names) > 5
            assert [each for each in names if not hasattr(instance, each)] == [], target


async def test_an_accuser_passes_evidence_on_and_an_operation_is_settled(tmp_path):
    async with run_node(tmp_path) as node:
        place, heard = node.main, []
        accuser = old(lambda: take("node.accuser:Accuser")(place))
        node.driver.add_accuser(place.id, heard.append)
        vote = SimpleNamespace(data=b"not a vote")
        evidence = take("protocols.step:Equivocation")(vote, vote)
        old(lambda: accuser.on_evidence(evidence))
        assert heard == [evidence]
        sent = await place.account.submit(Transfer(OTHER, 1))
        await until(lambda: sent.position)
        again = take("node.account:Ordered")(sent.request)
        refusal = Rejected(
            operation=sent.request.digest, account=KEY.public, reason="no_credits", detail=""
        )
        old(lambda: again.settle(SimpleNamespace(position=9, facts=(refusal,))))
        assert (again.position, again.rejected) == (9, refusal)


async def test_the_api_is_built_and_guarded_by_one_token(tmp_path):
    async with run_node(tmp_path) as node:
        app = old(lambda: take("node.api:make_app")(make_service(node), None))
        guard, limits = take("node.api_guard:Guard"), take("node.api_guard:Limits")()
        hosts = take("node.api_guard:Hosts")(False, frozenset())
        guarded = old(lambda: guard(app, "secret", lambda _method, _path: 1_000, hosts, limits))
        transport = httpx.ASGITransport(guarded)
        async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as client:
            right = await client.get("/v1/status", headers={"Authorization": "Bearer secret"})
            wrong = await client.get("/v1/status", headers={"Authorization": "Bearer other"})
        assert (right.json()["network"], wrong.status_code) == ("old", 401)


async def test_a_swarm_is_made_without_the_newer_callbacks(monkeypatch):
    module, make = take("node.links:host"), take("node.host:GuardedSwarm")

    def make_formerly(*args, is_reserved, on_inbound, **_):
        return old(lambda: make(*args, is_reserved=is_reserved, on_inbound=on_inbound))

    monkeypatch.setattr(module, "GuardedSwarm", make_formerly)
    host = module.Host(KEY.seed, is_reserved=lambda _: False, on_inbound=lambda _: None)
    assert host.swarm.is_kept_out(OTHER, "") is False


def test_sub_clients_send_through_the_callbacks_that_they_are_given():
    def get(path, params):
        return SimpleNamespace(content=("GET", path, params))

    def post(path, body, *params):
        return SimpleNamespace(content=("POST", path, msgspec.to_builtins(body), *params))

    def get_list(path, _kind, items, params=None):
        return ("LIST", path, items, params)

    def decode(response, _kind):
        return response.content

    quote, path = take("node.client_http:quote"), "/v1/auctions/abcdef12"
    auctions = old(lambda: take("node.client_auctions:AuctionClient")(get, post, decode, quote))
    assert auctions.show("abcdef12") == ("GET", path, None)
    assert auctions.cancel("abcdef12") == ("POST", f"{path}/cancel", None)
    assert auctions.certificate("abcdef12") == ("GET", f"{path}/certificate", {"wait": False})
    market = old(lambda: take("node.client_market:MarketClient")(get, get_list, post, decode))
    assert market.variables() == ("LIST", "/v1/variables", "variables", None)
    sent = ("POST", "/v1/variables/value", {"value": "b"}, {"name": "a"})
    assert market.set_variable("a", "b") == sent


async def test_an_opener_is_made_from_the_node_alone(tmp_path):
    async with run_node(tmp_path) as node:
        make, follow = take("node.opener:Opener"), node.follow
        assert list(old(lambda: make(node)).staff) == [node.main.id]
        assert node.follow == follow
