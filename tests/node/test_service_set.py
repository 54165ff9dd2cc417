"""A service's hooks are found by their names, and services by their classes."""

import pytest

from node.service_set import ServiceSet


class Plain:
    def __init__(self, context=None):
        self.context = context


class Full(Plain):
    async def load(self):
        self.context.append("load")

    async def run(self):
        self.context.append("run")

    async def leave(self):
        self.context.append("leave")

    def on_executed(self, executed):
        self.context.append(executed)

    on_certified = on_transferred = on_executed

    def list_alarms(self):
        return ["alarm"]

    def list_warnings(self):
        return ["warning"]

    def list_samples(self):
        return [("metric", (), 1)]


async def test_each_hook_of_an_added_service_is_called():
    services, calls = ServiceSet(), []
    services.build([Plain, Full, lambda _: None], calls)
    await services.load()
    for listener in services.listeners:
        listener.on_executed("batch")
    for run in services.runs:
        await run()
    await services.leave()
    assert calls == ["load", "batch", "run", "leave"]
    told = [each() for each in (*services.alarms, *services.warnings, *services.samplers)]
    assert told == [["alarm"], ["warning"], [("metric", (), 1)]]


def test_no_hook_of_a_shared_service_is_called():
    services = ServiceSet()
    assert services.share(Full()) is services[Full]
    assert [hooks for hooks in vars(services).values() if isinstance(hooks, list) and hooks] == []


def test_a_committee_finds_its_own_service_before_that_of_the_node():
    node = ServiceSet()
    committee = ServiceSet(node)
    node.add(Plain("node"))
    assert committee[Plain].context == "node"
    committee.add(Plain("committee"))
    assert (committee[Plain].context, node[Plain].context) == ("committee", "node")
    with pytest.raises(KeyError):
        committee[Full]


def test_half_a_listener_is_refused_at_once():
    class Half:
        on_executed = print

    with pytest.raises(TypeError, match="Half lacks on_certified and on_transferred"):
        ServiceSet().add(Half())


def test_a_method_that_only_has_the_name_of_a_hook_is_refused_at_once():
    class Club:
        async def leave(self, member): ...

    with pytest.raises(TypeError, match=r"Club\.leave without arguments"):
        ServiceSet().add(Club())
