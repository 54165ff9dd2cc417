"""The blocking client and the response types are current, and follow from their sources."""

import inspect
import re
import shutil
import subprocess
import sys
import typing
from contextlib import nullcontext
from pathlib import Path

import msgspec
import pytest
from scripted import Scripted

from econode import responses
from econode.async_node import AsyncNode
from econode.node import Node
from node.api.server import describe_api

ROOT = Path(__file__).resolve().parents[2]
TRIAL = '''"""A feature for this test."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager

from econode.client.caller import ApiCaller
from econode.client.cell import CellHandle
from econode.client.lease import Lease, hold
from econode.client.namespace import Namespace

STEP = 2


class AsyncTrial:
    """Async client of the trial."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller

    async def read(self, field: str, /, *more: str, step: int = STEP) -> list[int]:
        """Read fields of the status."""
        status = await self._caller.ask_json("GET", "/v1/status")
        return [status[each] * step for each in (field, *more)]

    async def count(self, end: int) -> AsyncGenerator[int, None]:
        """Count from 0."""
        for number in range(end):
            yield number

    def reserve(self, name: str) -> AbstractAsyncContextManager[Lease]:
        """Hold a lock."""
        return hold(Lease(CellHandle(self._caller, name, None), 30), None)


trial = Namespace(AsyncTrial)
'''
PROGRAM = """
import asyncio, sys, econode

async def read():
    async with econode.connect(url=sys.argv[1], token="x") as node:
        return await node.trial.read("position", step=1)

trial = econode.connect(url=sys.argv[1], token="x").trial
with trial.reserve("desk") as lease:
    print(trial.read("position", "epoch"), list(trial.count(3)), lease.fence, asyncio.run(read()))
print(trial.read.__doc__, type(trial).__doc__)
"""


def run(*arguments, folder=ROOT):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True)


@pytest.mark.parametrize(
    "generator", ["generate_blocking.py", "generate_responses.py", "generate_options.py"]
)
def test_the_generated_file_is_current(generator):
    done = run(f"tools/{generator}", "--check")
    assert (done.returncode, done.stderr) == (0, "")


def copy_with_trial(folder, source):
    """Copy the client and its generators into `folder`, and add a feature as a developer would."""
    for name in ("econode", "tools"):
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "pyproject.toml", folder)
    (folder / "econode/trial.py").write_text(source)
    with open(folder / "econode/async_node.py", "a") as file:
        file.write("\n    from econode.trial import trial\n")


def test_a_module_and_one_line_give_both_clients_a_namespace(tmp_path):
    copy_with_trial(tmp_path, TRIAL)
    stale = run("tools/generate_blocking.py", "--check", folder=tmp_path)
    assert (stale.returncode, "make generate" in stale.stderr) == (1, True)
    assert run("tools/generate_blocking.py", folder=tmp_path).stderr == ""
    answers = {
        "/v1/status": [(200, {"position": 7, "epoch": 1})] * 2,
        "/v1/cells/value": [(200, {"revision": 5})] * 2,
    }
    with Scripted(answers) as server:
        done = run("-c", PROGRAM, server.url, folder=tmp_path)
    assert (done.stderr, done.stdout.splitlines()) == (
        "",
        ["[14, 2] [0, 1, 2] 5 [7]", "Read fields of the status. Blocking client of the trial."],
    )


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ('        """Count from 0."""\n', "", "count needs a docstring"),
        ("return hold(", "return grasp(", "call a function f that has a twin f_blocking"),
        ("trial = Namespace(AsyncTrial)", "", "expected `trial = Namespace(CLASS)`"),
        ("STEP", "LEASE_S", "LEASE_S has two meanings"),
        (
            "return hold(Lease(CellHandle(self._caller, name, None), 30), None)",
            "async with hold(): 1",
            "move `async with` and `async for` into a function",
        ),
    ],
)
def test_the_generator_refuses_what_it_cannot_convert(tmp_path, old, new, error):
    copy_with_trial(tmp_path, TRIAL.replace(old, new))
    done = run("tools/generate_blocking.py", folder=tmp_path)
    assert (done.returncode, error in done.stderr) == (1, True), done.stderr
    assert (tmp_path / "econode/node.py").read_bytes() == (ROOT / "econode/node.py").read_bytes()


class Sent(Exception):
    """Carries the method and the path of a request."""


class Recorder:
    """An `ApiCaller` that ends each call at its first request."""

    committee = "main"
    awaiting = staticmethod(nullcontext)

    async def ask_json(self, method, path, *arguments, **keywords):
        raise Sent(method.lower(), path)


def list_typed_methods():
    """Yield (name, response type) for each method of `Node` that returns or yields such a type."""
    for name, method in inspect.getmembers(Node, inspect.isfunction):
        returned = typing.get_type_hints(method)["return"]
        for kind in (returned, *typing.get_args(returned)):
            if typing.is_typeddict(kind):
                yield name, kind


def test_each_method_is_annotated_with_the_response_of_its_route():
    paths, typed = describe_api()["paths"], dict(list_typed_methods())
    assert len(typed) >= 17
    for name, kind in typed.items():
        method = getattr(Node(Recorder()), name)
        parameters = inspect.signature(method).parameters.values()
        needed = [x for x in parameters if x.default is x.empty and x.kind != x.VAR_KEYWORD]
        with pytest.raises(Sent) as sent:
            next(method(*({} if each.name in ("payments", "right") else "ID" for each in needed)))
        verb, path = sent.value.args
        content = paths[path.replace("ID", "{prefix}")][verb]["responses"]["200"]["content"]
        assert re.findall(r"schemas/(\w+)", str(content))[0] == kind.__name__, name


def list_structs(base=msgspec.Struct):
    for each in base.__subclasses__():
        yield each
        yield from list_structs(each)


def test_the_node_sends_every_key_that_a_response_type_requires():
    structs = [each for each in list_structs() if each.__module__.startswith("node.")]
    pairs = [(each, getattr(responses, each.__name__, None)) for each in structs]
    omitting = [
        struct
        for struct, kind in pairs
        if typing.is_typeddict(kind)
        and struct.__struct_config__.omit_defaults
        and any(
            not x.required and x.name in kind.__required_keys__
            for x in msgspec.structs.fields(struct)
        )
    ]
    assert any(kind is responses.Task for _, kind in pairs)
    assert omitting == []


def test_both_clients_have_the_same_docstrings():
    for name, method in inspect.getmembers(AsyncNode, inspect.isfunction):
        assert getattr(Node, name).__doc__ == method.__doc__


def test_importing_the_package_loads_neither_the_types_nor_httpx():
    look = "import sys, econode; print({'econode.responses', 'httpx'} & set(sys.modules))"
    assert run("-c", look).stdout == "set()\n"
