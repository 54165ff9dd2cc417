"""The manual's lines for containers, under a real Docker. `make image-test` prepares and runs this.

The tests run in the engine's own network namespace, where HOST is the machine's address.
"""

import json
import os
import re
import shlex
import shutil
import stat
import subprocess
import sys
import sysconfig
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.deploy import small_images
from tests.exec.home_system import HomeSystem
from tests.system.network import ROOT, make_environment, wait_until
from tests.system.pages import list_shown

pytestmark = [pytest.mark.networks, pytest.mark.timeout(900)]

WORK = Path(os.environ["IMAGE_TEST_WORK"])
HOST = "192.0.2.7"
START_S_MAX = 90
NODES = ("node1", "node2", "node3", "node4")
SHOWN = [
    line
    for page in ("containers.md", "extras/guide.md")
    for line in list_shown(ROOT / "docs" / page)
]
INDEX = f"-e PIP_NO_INDEX=true -e PIP_FIND_LINKS=/wheels -e UV_OFFLINE=1 -v {WORK}/wheels:/wheels"
COUNT_BIDS = """python -c "import econode
bids = econode.connect().ask('GET', '/v1/commands/bids')['bids']
print('bids:', sum(not bid['obstacle'] for bid in bids))"
""".strip()
GREET = "test ! -e /dev/fuse && greet"
WHOLE_COPY = "needs all of your system before the start"
FUNCTION = """
import econode
with econode.Executor(local=0) as pool:
    print(pool.submit(pow, 2, 10).result(120))
"""


def find_shown(part):
    (line,) = [line for line in SHOWN if part in line]
    return line


TASKS = find_shown("file-stats --dir /app/node")


def shell(line, code=0, cwd=ROOT, **variables):
    """What the line prints. With the code None it may fail."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables |= {"PATH": path, "DOCKER_HOST": os.environ["DOCKER_HOST"], "HOME": str(Path.home())}
    variables["PYTHONPATH"] = ""
    done = subprocess.run(
        ["bash", "-c", line],
        cwd=cwd,
        env=make_environment() | variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert code in (None, done.returncode), f"{line}\n{done.stdout}"
    return done.stdout


def wait_printed(line, pattern, **options):
    printed = [""]

    def search():
        printed[0] = shell(line, None, **options)
        return re.search(pattern, printed[0])

    try:
        return wait_until(search, pattern, START_S_MAX)[0]
    except AssertionError as error:
        raise AssertionError(f"{error}\n{printed[0]}") from None


def wait_invitation(container):
    return wait_printed(f"docker logs {container}", r"econode1-\S+\n").strip()


def wait_payment(payer, payee):
    """Containers are linked if a payment of the one that does not keep the ledger is ordered."""
    peer = shell(f"docker exec {payee} econode id").partition("@")[0]
    wait_printed(f"docker exec {payer} econode stake transfer {peer} 5 && echo PAID", "PAID")


def use_image(name):
    shell(f"docker tag econode-{name} econode")


def add_options(line, options):
    return line.replace("docker run", f"docker run {options}")


@pytest.fixture(autouse=True)
def _clean_engine():
    use_image("new")
    yield
    for name in shell("docker ps -a --format '{{.Names}}'").split():
        print(f"--- {name}\n{shell(f'docker logs --tail 25 {name}', None)}")
        shell(f"docker rm -f {name}")
    shell("docker volume ls -q | xargs -r docker volume rm && docker network prune -f")


class Partner:
    """A node on the machine itself, and its owner's copy of the README's example."""

    def __init__(self, folder):
        self.project = Path(shutil.copytree(ROOT / "devnet/example", folder / "example"))
        self.log = folder / "log"
        self.variables = {"ECONODE_HOME": str(folder / "home")}
        self.variables |= {
            "PIP_NO_INDEX": "true",
            "PIP_FIND_LINKS": f"{WORK}/wheels",
            "UV_OFFLINE": "1",
        }
        self.process = None

    def start(self, *arguments):
        command = [sys.executable, "-m", "node.cli", *arguments]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*command, "--listen", "/ip4/0.0.0.0/tcp/4720"],
                env=make_environment() | self.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def found(self, *options):
        self.start("up", "--address", f"{HOST}:4720", *options)
        return wait_printed(f"cat {self.log}", r"econode1-\S+\n").strip()

    def type(self, line, code=0):
        return shell(line, code, self.project, **self.variables)

    def wait_bid(self):
        wait_printed(COUNT_BIDS, "bids: 1", **self.variables)

    def run_example(self):
        self.wait_bid()
        shutil.rmtree(self.project / "results", ignore_errors=True)
        printed = self.type("PATH=/usr/bin:$PATH econode exec -y -- python3 train.py")
        assert "the loss fell" in printed
        assert (self.project / "results/loss.csv").exists()
        return printed


@pytest.fixture
def partner(tmp_path):
    made = Partner(tmp_path)
    yield made
    if made.process:
        made.process.terminate()
        made.process.wait()


def make_fuse_option(folder, mode=0o666):
    """Docker keeps a device's mode. Only udev opens the machine's own to all users."""
    os.mknod(device := folder / "fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
    device.chmod(mode)
    return f"--device {device}:/dev/fuse"


def test_one_line_joins_and_sells_also_after_a_restart(partner):
    shell(find_shown("docker run").replace("econode1-...", partner.found()))
    wait_printed("econode status", "~lab", **partner.variables)  # a bid can precede the name
    assert "lab" in partner.run_example()
    shell(find_shown("docker exec econode econode status"))
    status = shell("docker exec econode cat /proc/self/status")
    assert re.search(r"Uid:\s+10001.*CapBnd:\s+0+\n.*NoNewPrivs:\s+1", status, re.S)
    assert "Read-only" in shell("docker exec econode touch /var/tmp/x", 1)
    assert partner.type("econode exec -- sh -c '! test -e /data && ! unshare -U true'")

    second = shell("docker run --rm -v econode:/data econode start", None)
    assert "a node in another container" in second

    shell("docker restart econode")
    partner.run_example()
    shell("docker exec econode python -m node.healthcheck")
    shell(find_shown("docker stop"))
    assert shell("docker inspect -f '{{.State.ExitCode}}' econode") == "0\n"


@pytest.mark.parametrize(
    ("mode", "obstacle"),
    [(None, "sees no"), (0o600, "may not open"), (0o666, "")],
    ids=["by default", "with root's device", "with the device"],
)
def test_a_command_runs_in_its_buyers_system(partner, tmp_path, mode, obstacle):
    home = HomeSystem(tmp_path / "system")
    home.write("/usr/bin/greet", "#!/bin/sh\ncat /usr/share/read/words /etc/tool.conf\n", 0o755)
    home.write("/usr/share/read/words", "hello from home\n")
    home.write("/usr/share/unread/words", "never read\n")

    def greet(option, code):
        variables = "PATH=/usr/bin:/bin", f"ECONODE_CACHE={tmp_path}/cache"
        words = sys.executable, "-m", "node.cli", "exec", "-y", option, "sh", "-c", GREET
        return partner.type(shlex.join(map(str, home.wrap("env", *variables, *words))), code)

    def has_arrived(text):
        search = f"grep -rlx '{text}' /data/commands/*/systems-1/files || [ $? = 1 ]"
        return bool(shell(f"docker exec econode sh -c {shlex.quote(search)}"))

    line = find_shown("docker run").replace("econode1-...", partner.found())
    shell(add_options(line, make_fuse_option(tmp_path, mode) if mode else ""))
    partner.wait_bid()
    assert "greet: not found" in greet("--no-system", 127)
    print(printed := greet("--system", 0))
    assert "hello from home\ncolour = blue\n" in printed
    assert has_arrived("hello from home")
    assert has_arrived("never read") == (WHOLE_COPY in printed) == bool(obstacle)
    if obstacle:
        assert f"{WHOLE_COPY}, as its node {obstacle} /dev/fuse" in printed


@pytest.fixture
def project_below_home():
    with tempfile.TemporaryDirectory(dir="/home") as folder:
        (project := Path(folder, "study")).mkdir()
        (project / "input.txt").write_text("from the project\n")
        yield project


def test_images_start_as_under_docker(partner, tmp_path, project_below_home):
    project = partner.project = project_below_home
    partner.variables["ECONODE_CACHE"] = str(tmp_path / "cache")
    line = find_shown("docker run").replace("econode1-...", partner.found())
    priority = "-e ECONODE_SHARING_PRIORITY=normal"  # or a busy machine would pause the runs
    shell(add_options(line, f"{priority} {make_fuse_option(tmp_path)}"))
    tree = small_images.make_tree(tmp_path / "tree")
    partner.wait_bid()

    def read_report(*words):
        print(partner.type(f"{shlex.join(words)} >{tmp_path}/report"))
        return small_images.parse_report((tmp_path / "report").read_text())

    seen, expected = {}, {}
    for name, case in small_images.list_cases(project).items():
        image = f"small:{name}"
        changes = shlex.join(f"--change={x}" for x in case.dockerfile)
        shell(f"tar -C {tree} -c . | docker import {changes} - {image}")
        mount = "-v", f"{project}:{project}", "-w", str(project)
        docker = read_report("docker", "run", "--rm", *mount, *case.options, image, *case.words)
        assert (docker["project"], docker["neighbour"]) == ("from the project", "of home/bob")
        options = "-y", "--image", image, *case.options
        seen[name] = read_report("econode", "exec", *options, "--", *case.words)
        expected[name] = small_images.predict(docker, case, seen[name])
        shell(f"docker rmi {image}")
    assert not {
        (name, key): {"expected": expected[name].get(key), "seen": seen[name].get(key)}
        for name in seen
        for key, _ in expected[name].items() ^ seen[name].items()
    }


def test_the_walls_hold_inside_that_peer(partner, tmp_path):
    mounts = f"-v {sysconfig.get_path('purelib')}:/tools:ro -v {ROOT}/tests:/app/tests:ro"
    line = find_shown("docker run").replace("econode1-...", partner.found())
    shell(add_options(line, f"{mounts} {make_fuse_option(tmp_path)}"))
    partner.wait_bid()
    files = " ".join(
        f"tests/sandbox/containers/test_{name}.py"
        for name in ("walls", "programs", "program_watch", "shells_and_ports", "granted_folders")
    )
    printed = shell(
        "docker exec -w /app -e REQUIRE_CONTAINERS=1 -e HYPOTHESIS_STORAGE_DIRECTORY=/tmp/examples"
        " -e PYTHONPATH=/app/.venv/lib/python3.14/site-packages:/tools econode python -m pytest"
        f" -p no:cacheprovider --basetemp /data/tests --strict-skips -rfEs {files}"
    )
    print(printed)
    assert int(re.search(r"(\d+) passed", printed)[1]) > 30
    assert "no FUSE" not in printed


def test_the_same_line_upgrades_a_peer_of_the_previous_release(partner):
    line = find_shown("docker run").replace("econode1-...", partner.found())
    use_image("0.6.0")
    shell(line)
    wait_printed("docker logs econode", "tasks arrive automatically")
    identity = shell("docker exec econode econode id")
    use_image("new")
    shell(f"{find_shown('docker stop')} && {find_shown('docker rm')} && {line}")
    partner.run_example()
    assert shell("docker exec econode econode id") == identity
    shell("docker exec econode econode ledger verify")


@pytest.mark.parametrize("given", ["", "seccomp=deploy/seccomp.json", "systempaths=unconfined"])
def test_with_options_missing_a_peer_names_them_and_still_trades(partner, given):
    option = f"--security-opt {given}" if given else ""
    invitation = partner.found("--share")
    shell(f"docker run -d --name econode {INDEX} {option} econode join {invitation} --share")
    warning = wait_printed("docker logs econode", "warning: .*--security-opt.*")
    needed = {"seccomp=deploy/seccomp.json", "systempaths=unconfined"}
    assert set(re.findall(r"--security-opt ([^\s`]+)", warning)) == needed - {given}
    if not given:
        wait_printed("docker logs econode", "tasks arrive automatically")
        sold = shell(f"docker exec econode python -c '{FUNCTION}'")
        assert "1024" in sold
        assert "1024" in partner.type(f"python -c '{FUNCTION}'")
        inside = "docker exec -w /tmp/example econode"
        shell("docker exec econode cp -rT /app/devnet/example /tmp/example")
        assert "the loss fell" in shell(f"{inside} econode exec -y -- python3 train.py")


def test_a_founder_names_the_machines_address(partner):
    line = find_shown("docker run").replace("econode join econode1-... --share", "{}")
    shell(line.format("econode up --share"))
    printed = wait_printed("docker logs econode", r"(?s).*invite --help")
    assert "-p 4710:4710`, and add `--address HOST:4710`" in printed
    assert "local network" not in printed
    assert "--open-port" not in printed
    assert "--address HOST:4710" in shell("docker exec econode econode invite")
    assert "--address HOST:4710" in shell("docker exec econode econode doctor", None)

    shell(f"docker rm -f econode && {line.format(find_shown('--share --address').strip())}")
    wait_printed("docker exec econode econode status && echo RUNS", "RUNS")
    printed = shell("docker exec econode econode invite")
    assert "warning" not in printed
    partner.start("join", re.search(r"econode1-\S+", printed)[0])
    partner.run_example()


def test_the_hosts_network_is_no_bridge():
    shell("docker run -d --name econode --network host econode up")
    assert "neighbouring" not in wait_printed("docker logs econode", r"(?s).*invite --help")


def test_peers_with_swapped_addresses_find_each_other_by_name():
    def read_address(name):
        return shell(f"docker inspect -f '{{{{.NetworkSettings.Networks.lab.IPAddress}}}}' {name}")

    run = "docker run -d --network lab -e ECONODE_NETWORK_MULTICAST=false"
    shell(f"docker network create lab && {run} --name ann econode up")
    shell(f"{run} --name bob econode join {wait_invitation('ann')}")
    wait_payment("bob", "ann")
    names = {wait_printed(f"docker logs {x}", r"node as \S+") for x in ("ann", "bob")}
    assert len(names) == 2
    before = read_address("ann"), read_address("bob")
    shell("docker stop ann bob && docker start bob && docker start ann")
    assert (read_address("bob"), read_address("ann")) == before
    wait_payment("bob", "ann")


def test_a_folder_of_another_user_is_explained(tmp_path):
    tmp_path.chmod(0o755)
    assert "chown -R 10001:" in shell(f"docker run --rm -v {tmp_path}:/data econode up", None)


def test_copies_of_the_former_compose_file_still_find_their_founder():
    script = "--entrypoint /app/devnet/containers/found.sh"
    assert "containers" in shell(f"docker run --rm {script} econode /data 10.0.0.1 10.0.0.2")


class Compose:
    """Types the manual's lines. The images are built already: the engine reaches no mirror."""

    def __init__(self, folder=ROOT):
        self.options = {"cwd": folder, "COMPOSE_PROJECT_NAME": "peers"}

    def type(self, line, code=0):
        return shell(line.replace(" --build", " --no-build --pull never"), code, **self.options)

    def wait_sellers(self):
        wait_printed(f"docker compose exec node1 {COUNT_BIDS}", "bids: 3", **self.options)

    def run_example(self):
        self.type("docker compose exec node1 rm -rf /tmp/example")
        self.type(find_shown("cp -rT"))
        printed = self.type(find_shown("train.py"))
        assert "the loss fell" in printed
        assert "results/loss.csv" in printed
        return printed

    def list_identities(self):
        lines = [self.type(f"docker compose exec {node} econode id") for node in NODES]
        return [line.partition("@")[0] for line in lines]

    def check_ledgers(self):
        for node in NODES:
            self.type(f"docker compose exec {node} econode ledger verify")

    def check_keys_are_apart(self):
        for node in NODES:
            found = self.type(f"docker compose exec {node} find / -name node.key 2>/dev/null", None)
            assert found == f"/data/{node}/node.key\n"


def ask_dashboard(path, data=None, **headers):
    request = urllib.request.Request(f"http://127.0.0.1:4711{path}", data, headers)
    try:
        answer = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        return answer.status, answer.read()


def check_dashboard(token):
    bearer = {"Authorization": f"Bearer {token}"}
    assert b'src="dashboard/main.js"' in ask_dashboard("/")[1]
    assert ask_dashboard("/v1/status")[0] == 401
    assert ask_dashboard("/v1/status", Host="evil.example", **bearer)[0] == 421
    assert json.loads(ask_dashboard("/v1/status", **bearer)[1])["n"] == 4
    kinds = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
    listing = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/list"}).encode()
    assert b'"delegate"' in ask_dashboard("/mcp", listing, **bearer, **kinds)[1]


def test_four_peers_of_compose_outlive_any_one():
    compose = Compose()
    compose.type(find_shown("compose up"))
    compose.run_example()
    compose.check_keys_are_apart()
    url = compose.type(find_shown("node1 econode dashboard"))
    check_dashboard(re.search(r"token=(\S+)", url)[1])
    compose.type(TASKS)
    for node in NODES[1:]:
        compose.wait_sellers()
        compose.type(f"docker compose kill {node}")
        assert node not in compose.run_example()
        compose.type(find_shown("compose up"))

    identities = compose.list_identities()
    compose.type("docker compose exec node2 econode share off")
    compose.type(f"docker compose down && {find_shown('compose up')}")
    assert compose.list_identities() == identities
    compose.run_example()
    assert "this machine is not shared" in compose.type("docker compose logs node2")


def test_compose_goes_back_to_the_previous_release_and_upgrades_again():
    def count_systems():
        lines = (f"docker compose exec {node} find /data -name systems-1" for node in NODES)
        return sum(len(compose.type(line).splitlines()) for line in lines)

    def check_works(compose):
        compose.type(find_shown("compose up"))
        assert compose.list_identities() == identities
        compose.run_example()
        compose.check_ledgers()

    compose = Compose()
    compose.type(find_shown("compose up"))
    identities = compose.list_identities()
    compose.run_example()
    compose.type("docker compose exec -w /tmp/example node1 econode exec -y --system true")
    assert count_systems() == 1

    compose.type("docker compose stop")
    use_image("0.7.0")
    check_works(Compose(WORK / "0.7.0"))
    assert count_systems() == 1
    use_image("new")
    check_works(compose)


def test_a_volume_of_the_former_compose_file_keeps_working():
    former = Compose(WORK / "0.5.0")
    use_image("0.5.0")
    former.type("docker compose up --build -d")
    wait_printed(f"{TASKS} && echo DONE", "DONE", **former.options)
    identities = former.list_identities()

    use_image("new")
    compose = Compose()
    compose.type(find_shown("compose up"))
    assert compose.list_identities() == identities
    compose.check_keys_are_apart()
    assert shell("docker run --rm -v peers_homes:/h --entrypoint ls econode /h") == "founded\n"
    compose.run_example()
    compose.type(TASKS)
    compose.check_ledgers()
