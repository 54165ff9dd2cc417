"""`native` is offered only to named buyers, only as judged, and only with a working sandbox."""

import json
from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace as change
from typer.testing import CliRunner

from econode.agents.calling import RunFailed
from econode.machine import numeric_profile
from identity.keys import PrivateKey, compute_peer_id
from node.commands.admin.config import app
from node.home.built_in import FILE_STATS, NATIVE, add_offers, list_new_offers
from node.home.capability import InvalidCapability, make_spec
from node.home.config_file import load_config
from node.home.folder import Home
from node.maintenance.doctor import check_config
from node.native import child, fitness, process, sandbox
from node.problem import Problem
from node.sandbox import confinement
from tests.functions.native.seller import SPEC, needs_landlock

PEER = compute_peer_id(PrivateKey(bytes(32)).public)


@pytest.fixture
def home(tmp_path, monkeypatch):
    (tmp_path / "config.toml").write_text("")
    monkeypatch.setattr(Home, "check_initialised", lambda _: None)
    return Home(tmp_path)


@pytest.mark.parametrize("buyers", ["all", PEER])
def test_the_command_writes_the_buyers(home, buyers):
    words = ["offer", "native", "--buyers", buyers, "--home", str(home.path), "--json"]
    assert json.loads(CliRunner().invoke(app, words).stdout)["added"] == ["native"]
    (item,) = load_config(home.config_path).capability
    assert (item.buyers, item.programs, make_spec(item).id) == ((buyers,), True, SPEC.id)
    with pytest.raises(Problem, match="would change nothing"):
        list_new_offers(home.config_path, ["native"], "all")


@pytest.mark.parametrize("buyers", [None, "", "bob", f"all,{PEER}"])
def test_an_offer_needs_buyers(home, buyers):
    with pytest.raises(Problem) as refused:
        list_new_offers(home.config_path, ["native"], buyers)
    assert refused.value.where == "--buyers"


@pytest.mark.parametrize(
    ("item", "told"),
    [
        (NATIVE, "must say whose"),
        (change(FILE_STATS, programs=True), "applies only to the capability native"),
        (change(NATIVE, buyers=("all",), tolerance=None), "needs a tolerance"),
        (
            change(NATIVE, buyers=("all",), name="other", verification="exact", tolerance=None),
            "tolerance",
        ),
    ],
)
def test_an_edited_configuration_is_refused(home, item, told):
    add_offers(home.config_path, [item])
    with pytest.raises(Problem, match=told):
        load_config(home.config_path)


def test_no_executor_takes_it_as_exact():
    with pytest.raises(InvalidCapability, match="tolerance"):
        replace(SPEC, verification="exact", tolerance=None)


def test_the_promise_follows_the_program():
    written = NATIVE.specification.replace(NATIVE.version, "3.9-s390-1").replace("UTC", "CET")
    assert make_spec(change(NATIVE, version="3.9-s390-1", specification=written)).id == SPEC.id


def _examine(home) -> str:
    add_offers(home.config_path, list_new_offers(home.config_path, ["native"], "all"))
    last = list(check_config(home))[-1]
    return f"{last.level}: {last.message}"


@needs_landlock
@pytest.mark.usefixtures("landlock")
def test_doctor_tries_the_sandbox(home):
    assert _examine(home) == "ok: the sandbox of native passed its test; its buyers: all"


@needs_landlock
def test_an_earlier_offer_keeps_its_walls_and_doctor_names_the_choice(home):
    add_offers(home.config_path, [change(NATIVE, buyers=("all",), programs=None)])
    spec = make_spec(load_config(home.config_path).capability[0])
    assert (spec.programs, spec.id) == (False, SPEC.id)
    *_, tested, choice = check_config(home)
    assert "passed its test" in tested.message
    assert "programs = true" in choice.remedy


def test_doctor_says_that_landlock_is_missing(home, monkeypatch):
    monkeypatch.setattr(confinement, "read_landlock_abi", lambda: 0)
    assert "needs Landlock 1 or later, and this system offers none" in _examine(home)


def test_doctor_says_what_the_processor_lacks(home, monkeypatch):
    (home.path / "cpuinfo").write_text("flags : avx fma\n")
    monkeypatch.setattr(numeric_profile, "CPU_INFO", home.path / "cpuinfo")
    monkeypatch.setattr(numeric_profile, "PROCESSOR_FLAGS", ("avx2", "fma"))
    assert "the processor lacks AVX2," in _examine(home)


@needs_landlock
def test_the_self_test_finds_a_hole(home, monkeypatch):
    def open_home(rights, limits, **more):
        return process.make_command({**rights, home.path: confinement.READ}, limits, **more)

    monkeypatch.setattr(fitness, "make_command", open_home)
    assert _examine(home).endswith("a function could list the node's home")


@given(
    st.sampled_from([b"o", b"m", b"x"]),
    st.binary(min_size=child.REPLY.size - 1, max_size=child.REPLY.size - 1),
    st.binary() | st.text("a./\0\n").map(str.encode),
)
def test_any_reply_is_bounded_or_a_failure(status, head, names):
    with suppress(RunFailed):
        assert (
            max(sandbox.parse_reply_header(status + head, sandbox.Bounds(*[1_000] * 7))) < 1 << 20
        )
    with suppress(RunFailed):
        assert all(name and "\0" not in name for name in sandbox.parse_names(names))


@needs_landlock
def test_a_running_node_does_not_rely_on_the_test_at_its_start(home, monkeypatch):
    fitness.check_fitness(home.path, True)
    monkeypatch.setattr(fitness, "try_sandbox", lambda *_: "a new hole")
    fitness.check_fitness(home.path, True)
    with pytest.raises(Problem, match="a new hole"):
        fitness.recheck_fitness(home.path, True)
