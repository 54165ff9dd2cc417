"""Two owners, with one command each: `econode up` and `econode join`."""

import re

import pytest

from node.home.config_edits import set_key
from node.membership.invitations import routes as invitation_routes
from node.monitoring.partners.routes import POOL
from node.native.fitness import check_fitness
from node.problem import Problem
from tests.system.network import RealNode, econode, wait_until
from tests.system.page_steps import do, make_address
from tests.system.terminal import on_terminal


@pytest.fixture(autouse=True)
def _sandbox(tmp_path):
    try:
        check_fitness(tmp_path)
    except Problem as problem:
        pytest.skip(f"no native sandbox: {problem.detail}")


@pytest.fixture
def owners(tmp_path):
    nodes = [RealNode(tmp_path / name) for name in ("founder", "partner", "light")]
    yield nodes
    for node in nodes:
        node.end()


def find_line(read):
    return wait_until(lambda: re.findall(r"econode join (econode1-\S+)\s", read()), "the line")[0]


def wait_offers(node, *names):
    wait_until(lambda: node.client.status().own.offers == names, f"the offers {names}")


def test_two_owners_share_after_one_command_each(owners, tmp_path):
    founder, partner, light = owners
    with on_terminal(founder, b"what?\n\n", "up", "--listen", make_address()) as read:
        line = find_line(read)
        assert read().count("Share this machine?") == 2
        assert "is not shared" in read()
        assert founder.home.find_dashboard() in read()
        concerns = {each.kind: each.text for each in founder.client.status().concerns}
        assert concerns["no-partner"] == "no partner yet"
        assert concerns["address"].endswith("which no other machine reaches")
    with on_terminal(founder, b"", "up") as read:
        assert find_line(read) == line
        assert "Share this machine?" not in read()
        wait_until(lambda: "next, in another terminal" in read(), "the greeting's end")
        assert not re.search(" (genesis|seat|bond)", read())

    founder.run("up", "--share")
    assert find_line(founder.read_log) == line
    with on_terminal(partner, b"y\nn\n", "join", line, "--listen", make_address()) as read:
        for each in (founder, partner):
            wait_offers(each, "native", "native-accepted")
        wait_until(lambda: "next, in another terminal: econode status" in read(), "the next step")
        assert "econode.Executor" in read()
        wait_until(lambda: re.search(r"~\S+ is online", read()), "the founder's name")
        wait_until(lambda: "partner_joined ~" in founder.read_log(), "the partner's name")
        assert re.findall(r"partner_\w+ .* peer=(\w+)", founder.read_log()) == [partner.peer_id]
        assert founder.peer_id not in read()
        assert "native" not in read()
        assert not re.search(" (genesis|seat|bond)", read())
        wait_until(lambda: founder.client.call(POOL).machines[1].free_cores, "the partner's load")
        assert "everybody who has credits" in read()
        assert "operation_ordered" not in read()
        assert "warning" not in read()
        assert "operation_ordered" in partner.home.log_path.read_text()
    assert "operation_ordered" in founder.read_log()
    assert founder.home.load_token() not in founder.read_log()
    assert do(founder, "anomalies")["anomalies"] == []

    do(partner, "ledger", "backup", tmp_path / "backup", "--with-key")
    partner.home.path.rename(tmp_path / "lost")
    do(partner, "ledger", "restore", tmp_path / "backup")
    founder.kill()
    set_key(partner.home.config_path, "agent", "workers", 32)
    for each in (founder, partner):
        each.run("up")
    for each in (founder, partner):
        wait_until(lambda each=each: "to invite somebody" in each.read_log(), "no invitation")
        wait_offers(each, "native", "native-accepted")
    assert [
        each.state
        for each in founder.client.call_pages(invitation_routes.LIST, "invitations").invitations
    ] == ["used"]
    wait_until(lambda: partner.client.status().own.bonded == 8_000, "a bond for 32 workers")
    assert partner.client.status().own.free > 4_990_000
    wait_until(lambda: "with 1 of 1 members' clocks" in partner.econode("doctor").out, "clocks")

    line = do(partner, "invite", "--light")["line"]
    do(light, "join", line, "--no-start", "--share", "--listen", make_address())
    light.run("up")
    wait_offers(light, "native", "native-accepted")
    lines = light.econode("status").out.splitlines()
    shown = {line.split()[0]: line for line in lines if line.strip()}
    assert next(iter(shown)) == "trading"
    assert shown.keys() >= {"credits", "offers", "work", "disk"}
    assert "000 bonded" in shown["credits"]
    assert "(this one)" in light.econode("status", "--all").out

    do(partner, "member", "join", "--bond", "10000")
    assert "candidate" in partner.client.status().roles
    assert "a committee of 1 " in founder.econode("doctor").out


def test_up_accepts_a_lone_member_only_in_a_network_that_it_founded(owners):
    founder = owners[0]
    do(founder, "init", "--listen", make_address())
    do(founder, "genesis", "new", "unfinished")
    assert "--allow-single" in founder.econode("up").err


def test_up_prints_no_invitation_that_was_made_for_somebody_else(owners):
    founder = owners[0]
    founder.run("up", "--listen", make_address())
    find_line(founder.read_log)
    do(
        founder,
        "invite",
        "remove",
        founder.client.call_pages(invitation_routes.LIST, "invitations").invitations[0].id,
    )
    line = do(founder, "invite")["line"]
    founder.stop()
    founder.run("up")
    wait_until(lambda: re.search(f"to invite somebody|{line}", founder.read_log()), "the greeting")
    assert line not in founder.read_log()


@pytest.mark.full
def test_a_devnet_runs_an_executors_program(tmp_path):
    program = tmp_path / "power.py"
    program.write_text(
        "import econode\n"
        "with econode.Executor(local=0) as pool:\n"
        "    print(pool.submit(pow, 2, 10).result())\n"
    )
    done = econode("devnet", "--run", f"python {program}", s_max=200)
    assert (done.code, done.out) == (0, "1024\n"), done.err
