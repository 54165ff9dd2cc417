"""What `config check` refuses, `start` would; one code reads for both."""

import cProfile
import shutil

import pytest

from identity import keys
from node.home.config_file import load_runnable, load_settings
from node.home.config_lines import find_line, find_lines

PEER = keys.compute_peer_id(keys.PrivateKey(bytes(31) + b"\1").public)
CAPABILITY = '[[capability]]\nname = "count"\n'
ON_DEMAND = f'{CAPABILITY}kind = "http"\ntarget = "http://a/"\non_demand = true\n'
SELL = '[[sell]]\nlots = ["a"]\ncost = 5\n'


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        (f'[network.peers]\n"{PEER}" = "/ip4/192.0.2.300/tcp/1"', 2, "192.0.2.300"),
        (f'[network.peers]\n"{PEER}" = "/ip4/192.0.2.3/tcp/0"', 2, "dialled"),
        ('[network]\nlisten = [\n"x"]', 2, "no port"),
        ('[network]\nlisten = ["192.0.2.1:4710"]', 2, "cannot listen"),
        ('[network]\nlisten = ["0.0.0.0:4710", "127.0.0.1:4710"]', 2, "overlaps"),
        (f'{CAPABILITY}kind = "http"\ntarget = "http://127.0.0.1:99999/"', 4, "99999"),
        (f'{CAPABILITY}kind = "command"\ntarget = ["~/no/such"]', 4, "there is no program"),
        (f'{CAPABILITY}kind = "python"\ntarget = "node.file_stats:no"', 4, "no function no"),
        (f'{CAPABILITY}kind = "http"\ntarget = "http://a/"\nverification = "judged"', 1, "judge"),
        (f'{CAPABILITY}kind = "http"\ntarget = "http://a/"\nverification = "votes"', 1, "answers"),
        (f'{ON_DEMAND}linger = "soon"', 6, "duration"),
        (f"{ON_DEMAND}[network]\nlight = true", 5, "light node"),
        (f'{SELL}every = "0s"', 4, "at least 1"),
        (f"{SELL}cap = 9", 4, "add `every`"),
        (f'{SELL}every = "1h"\ncap = 4', 5, "at least 5"),
        (f'{SELL}every = "1h"\nunits_max = 257', 5, "at most 256"),
        ('[[sell]]\nlots = ["a*"]\ncost = 5\nevery = "1h"', 2, "wildcards"),
        ("[agent]\nworkers = 1.000", 2, "float"),
        ('[agent]\nprice_base = "1.000"', 2, "1000 or 1"),
    ],
)
def test_what_cannot_run_is_refused_with_its_line(founder, text, line, cause):
    (founder.home / "config.toml").write_text(text + "\n")
    said = founder.run("config", "check", "--json").document["error"]
    assert cause in said["detail"] + said["remedy"]
    assert said["where"].endswith(f"line {line}"), said


def test_values_are_read_as_people_write_them(founder):
    program = shutil.which("sh")
    (founder.home / "config.toml").write_text(
        '[limits]\nmemory_bytes = "512 MiB"\nwall_s = "1m30s"\n[ledger]\nretention_hours = "30d"\n'
        '[log]\nlevel = "INFO"\n[agent]\nprice_base = "1 000"\n[network]\nlisten = ["[::1]:4710"]\n'
        f'[[capability]]\nname = "x"\nkind = "command"\ntarget = ["{program}"]\n'
    )
    config, missing = load_runnable(founder.home / "config.toml", {"ECONODE_API_REMOTE": "True"})
    assert missing == []
    assert (config.limits.memory_bytes, config.limits.wall_s) == (512 << 20, 90)
    assert (config.ledger.retention_hours, config.log.level) == (720, "info")
    assert (config.agent.price_base, config.api.remote) == (1_000, True)
    assert config.network.listen == ("/ip6/::1/tcp/4710",)


def test_a_missing_program_is_named_and_keeps_no_node_from_starting(founder):
    path = founder.home / "config.toml"
    path.write_text(f'{CAPABILITY}kind = "command"\ntarget = ["no-such-program"]\n')
    config, missing = load_runnable(path, {})
    assert len(config.capability) == 1
    assert [problem.type for problem in missing] == ["no-program"]


def test_wants_and_sales_are_shown_and_passwords_are_not(founder):
    (founder.home / "config.toml").write_text(
        '[[want]]\nlots = ["gpu-*"]\nvalue = 400\n[[sell]]\nlots = ["a"]\ncost = 1\n'
        f'{CAPABILITY}kind = "http"\ntarget = "https://me:SECRET@host/x?key=SECRET"\n'
    )
    shown = founder.run("config", "show", "--json").document["settings"]
    named = {item["name"]: item for item in shown}
    assert named["want[1]"]["value"]["value"] == 400
    assert named["sell[1]"]["origin"] == "file, line 4"
    assert named["capability[1]"]["value"]["target"] == "https://[removed]@host/x?key=[removed]"
    checked = founder.run("config", "check")
    assert "chmod 600" in checked.err
    assert "SECRET" not in checked.out + checked.err


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("ECONODE_LOGLEVEL", "ECONODE_LOG_LEVEL"),
        ("ECONODE_PASPHRASE", "ECONODE_PASSPHRASE"),
        ("ECONODE_AGENTWORKERS", "ECONODE_AGENT_WORKERS"),
    ],
)
def test_a_misspelt_variable_is_told_what_it_was_meant_to_be(founder, name, meant):
    error = founder.fail("invalid-config", "config", "check", **{name: "x"})
    assert meant in error["remedy"]


@pytest.mark.parametrize("service", ["ECONODE", "ECONODE_API", "ECONODE_HOME", "ECONODE_LOG"])
def test_variables_of_an_orchestrator_are_left_alone(founder, service):
    """Those of a Kubernetes Service with a named port, as its kubelet sets them."""
    port = f"{service}_PORT"
    told = {
        f"{service}_SERVICE_HOST": "10.0.0.1",
        f"{service}_SERVICE_PORT": "4711",
        f"{service}_SERVICE_PORT_HTTP": "4711",
        port: "tcp://10.0.0.1:4711",
        f"{port}_4711_TCP": "tcp://10.0.0.1:4711",
        f"{port}_4711_TCP_PROTO": "tcp",
        f"{port}_4711_TCP_PORT": "4711",
        f"{port}_4711_TCP_ADDR": "10.0.0.1",
    }
    assert founder.do("config", "check", **told)["valid"]
    settings = founder.do("config", "show", **told)["settings"]
    assert not [each for each in settings if each["origin"].startswith("environment")]


def test_a_port_that_is_meant_is_read(founder):
    error = founder.fail("invalid-config", "config", "check", ECONODE_API_PORT="http")
    assert error["where"] == "environment variable ECONODE_API_PORT"


def test_lines_are_found_in_one_pass(monkeypatch):
    """Each statement is parsed alone, so that ten times the keys are ten times the work."""
    import tomllib

    text = "[network.peers]\n" + "".join(f'"{number}" = "x"\n' for number in range(300))
    parsed = []
    loads = tomllib.loads
    monkeypatch.setattr(tomllib, "loads", lambda part: parsed.append(len(part)) or loads(part))
    assert find_lines(text)["network", "peers", "299"] == 301
    assert sum(parsed) <= 2 * len(text)


def test_lines_of_every_spelling():
    text = '[a]\nb = """\n[c]\nd = 1\n"""\ne = [\n  1,\n  2]\n'
    text += "[[t]]\nx = 1\n[[t]]\nx.y = 2\n[t.z]\nq = 3\n"
    lines = {("a", "b"): 2, ("a", "e", 1): 6, ("t", 1, "x", "y"): 12, ("t", 1, "z", "q"): 14}
    assert {trail: find_line(text, trail) for trail in lines} == lines
    assert find_line(text, ("nothing",)) is None


def test_every_key_has_an_origin(founder):
    origins = {item.name: item.origin for item in load_settings(founder.home / "config.toml", {})}
    assert set(origins.values()) != {"default"}


def test_the_work_of_a_check_grows_with_the_peers_alone(founder):
    config = founder.home / "config.toml"

    def count_calls(peers):
        ids = (keys.compute_peer_id(bytes([*n.to_bytes(2), *bytes(30)])) for n in range(peers))
        lines = (f'"{peer}" = "/ip4/192.0.2.7/tcp/4710"\n' for peer in ids)
        config.write_text("[network.peers]\n" + "".join(lines))
        with cProfile.Profile() as profile:
            load_runnable(config)
        return sum(entry.callcount for entry in profile.getstats())

    count_calls(1)  # what is made once
    assert count_calls(500) <= 10 * count_calls(50)
