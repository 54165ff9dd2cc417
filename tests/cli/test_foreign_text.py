"""Whatever strangers write into any field, every command that shows it shows text.

The commands ask an API whose answers are made from its own document's structs: each text field
without a form holds what a test puts in. A new field or answer joins by existing.
"""

import json
import threading
from base64 import b64encode
from functools import cache
from random import Random

import httpx
import msgspec
import pytest
from msgspec import inspect

from econode.text.json_text import can_be_seen
from identity import keys
from node.api.server import describe_api
from node.cli import run
from node.client import client
from node.home.folder import NodeInfo
from node.schemas.answer import Answer

PEER = keys.compute_peer_id(keys.PrivateKey(bytes(32)).public)
ID = "ab" * 32
VERBS = [
    *("status", "peers", "anomalies", "member list", "committee list", "task list"),
    *(f"task show {ID}", "auction list", f"auction show {ID}", "market prices", "market halts"),
    *("market screens", "variable list", "variable show rate", "variable history rate"),
    *("stake show", "evidence list", f"evidence show {ID}", "reputation show", "reputation top"),
    *("directory find", f"directory show {PEER}", "data list space", "data get space key"),
    *("upgrade status", f"reputation explain {PEER}"),
]
HOSTILE = [
    *"\u202e\u200f\u2066\u200b\x00\x1b\x7f\x9b\x85\n\r\x0b\u2028\u2029\u115f\u1160\u3164\uffa0\u2800\u0301\"'$(`-a",
    "=1+1",
]


def make(kind, text, name=""):  # noqa: C901 (one branch for each type)
    """A value of a type as the API answers it, with `text` where anybody may write."""
    match kind:
        case inspect.StructType():
            return {f.encode_name: make(f.type, text, f.name) for f in kind.fields}
        case inspect.Metadata():
            return make(kind.type, text, name)
        case inspect.UnionType():
            present = [each for each in kind.types if not isinstance(each, inspect.NoneType)]
            return None if name == "next" else make(present[0], text, name)
        case inspect.LiteralType():
            return kind.values[0]
        case inspect.StrType():
            if name in ("peer_id", "peer", "agent", "primary", "requester", "opener", "parties"):
                return PEER
            if name == "labels":  # the committee's rules allow no hostile text
                return "eu"
            if name == "base64":
                return b64encode(text.encode()).decode()
            is_id = kind.pattern or name in ("id", "task", "auction", "committee", "network_id")
            return ID if is_id else text
        case inspect.IntType():
            return min(kind.le or 1_000, 1_000)
        case inspect.FloatType():
            return 1.5
        case inspect.BoolType():
            return True
        case inspect.DictType():
            if isinstance(kind.value_type, inspect.AnyType):  # a fact
                return {"kind": "paid", "moves": [], "name": text, "reason": text}
            return {text: make(kind.value_type, text)}
        case inspect.TupleType():
            return [make(each, text, name) for each in kind.item_types]
        case inspect.VarTupleType() | inspect.ListType() | inspect.CollectionType():
            return [make(kind.item_type, text, name)]
    raise AssertionError(f"{name}: {kind}")


@cache
def list_answers():
    """(path's parts, struct) of everything that GET gives as JSON."""
    structs = {each.__name__: each for each in Answer.__subclasses__()}
    found = []
    for path, item in describe_api()["paths"].items():
        content = item.get("get", {"responses": {"200": {"content": {}}}})["responses"]["200"]
        schema = content["content"].get("application/json", {}).get("schema", {})
        reference = schema.get("$ref") or schema.get("anyOf", [{}])[0].get("$ref", "")
        if reference:
            found.append((path.split("/"), structs[reference.rpartition("/")[2]]))
    return sorted(found, key=lambda each: "{" in "/".join(each[0]))


def answer(path, text):
    asked = path.split("/")
    for parts, kind in list_answers():
        pairs = zip(parts, asked, strict=False)
        if len(parts) == len(asked) and all(a == b or a.startswith("{") for a, b in pairs):
            return make(inspect.type_info(kind), text)
    raise AssertionError(f"nothing is known of {path}")


@pytest.fixture
def ask(monkeypatch, capsys, tmp_path):
    """Runs a verb against a node that says `text`; what it prints."""
    monkeypatch.setenv("COLUMNS", "10000")
    monkeypatch.setenv("ECONODE_HOME", str(tmp_path))
    info = NodeInfo(
        pid=1,
        peer_id=PEER,
        network_id=ID,
        api_address="127.0.0.1",
        api_port=1,
        listen=(),
        started_ms=0,
    )
    said = []

    request, this_thread = httpx.Client.request, threading.current_thread()

    def respond(http, method, url, **options):
        if threading.current_thread() is not this_thread:  # an earlier test's client
            return request(http, method, url, **options)
        path = httpx.URL(url).path
        assert method == "GET", path
        return httpx.Response(200, content=msgspec.json.encode(answer(path, said[-1])))

    monkeypatch.setattr(httpx.Client, "request", respond)
    node = client.NodeClient(info, "token")
    monkeypatch.setattr(client, "connect", lambda *_: node)
    monkeypatch.setattr(httpx.Client, "close", lambda _: None)

    def ask_(verb, text, *flags):
        said.append(text)
        code = run([*verb.split(" "), *flags])
        out, err = capsys.readouterr()
        assert code == 0, (verb, out, err)
        return out, err

    return ask_


def test_no_text_leaves_its_place(ask):
    shown = set()
    for verb in VERBS:
        text = "mark" + "".join(Random(verb).sample(HOSTILE, len(HOSTILE)))
        plain, _ = ask(verb, "a" * len(text))
        out, err = ask(verb, text)
        assert all(map(can_be_seen, (out + err).split("\n"))), verb
        assert out.count("\n") == plain.count("\n"), verb
        if "mark" in out:
            shown.add(verb)
        out, _ = ask(verb, text, "--json")
        assert all(map(can_be_seen, out.split("\n"))), verb
        json.loads(out)
    assert len(shown) > len(VERBS) * 2 // 3, set(VERBS) - shown  # else nothing was proven
