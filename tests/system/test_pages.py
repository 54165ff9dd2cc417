"""Every command and program that the README and the pages show runs as written, page by page.

Only what a reader has to fill in is replaced: ids, peers, ports and absolute paths. A new line in a
page is run unless NOT_RUN says why it cannot be.
"""

import re
import tomllib
from contextlib import ExitStack

import pytest

from devnet.word_count import WORD_COUNT
from node.home.built_in import BUILT_IN
from node.home.config import CapabilityConfig
from tests.functions.native.seller import needs_landlock
from tests.system.network import ROOT, wait_until
from tests.system.page_steps import EXAMPLES, STEPS, lay_out, make_address
from tests.system.pages import BLOCK, PAGES, Desk, list_foreign_hosts, list_shown
from tests.system.town import Town

NOT_RUN = {
    "make test": "it runs these tests",
    "make devnet": "it wants the project's folder; test_devnet_runs.py runs the program behind it",
    **dict.fromkeys(
        ("export PATH=", "cp -rT devnet/"), "it needs a clone; test_readme_lines.py pastes it"
    ),
    "python3 -m venv": "it begins an installation from a package index",
    **dict.fromkeys(
        ("sh install.sh", "(d=$(mktemp", "sh ~/.local/", "pip install ~/"),
        "it installs from a package index; test_install_lines.py pastes it",
    ),
    "eco/bin/": "it needs that installation",
    "docker ": "it needs a container engine; `make image-test` runs the image",
    "kubectl ": "it needs a cluster; tests/deploy checks the manifests",
    **dict.fromkeys(
        ("useradd ", "cp /opt/", "install -D ", "systemctl ", "sudo "), "it changes the machine"
    ),
    "ssh ": "it needs another machine",
    "clang ": "it needs a compiler for WASI; the test brings the module",
    "OTEL_": "it needs a collector; test_spans.py starts nodes with one",
    "econode variable set": "the right is sold after a minute; extras/market has shorter terms",
    "econode variable report": "the term lasts an hour; extras/market has shorter ones",
    "econode ledger prune": "it needs an old or long log; test_pruned_network.py has one",
    "econode ledger restore --key": "ledger/recovery restores a founder from its key",
    "econode memory model ": "it downloads a model; memory/meaning installs one",
    "econode bench ": "it takes minutes; tests/bench runs short forms",
    "econode sim ": "it takes minutes to hours; tests/sim runs fewer seeds",
    "python -m devnet.experiments": "it takes minutes",
}
"""By the beginning of a command."""
SLOW_PAGES = (
    *("extras/graphs.md", "extras/dask.md", "extras/scripts.md", "extras/integrations.md"),
    *("reference/jobs.md", "reference/dashboard.md", "owner.md"),
)
SHARING = ("extras/programs.md", "models.md", "reference/calls.md", *SLOW_PAGES)
"""These restart no node and change no member, so they share one network. Only `make test-full`
follows the others, on a network each."""
WITH_OWN_TEST = (
    *("README.md", "quickstart.md", "pool.md", "exec.md", "sweeps.md"),
    *("automation.md", "workspaces.md", "machines.md", "containers.md"),
)
"""These need a network that `up` and `join` have made; see also test_guides.py, and
`make image-test`."""
DEVNET = ROOT / "docs" / "extras" / "devnet.md"
MOOD = CapabilityConfig(
    name="mood", kind="python", target="mood:find", verification="votes", answers="glad,sad,angry"
)


def list_run(page):
    return [shown for shown in list_shown(page) if not shown.startswith(tuple(NOT_RUN))]


@pytest.fixture
def town(tmp_path):
    yield from run_town(tmp_path)


@pytest.fixture(scope="module")
def shared_town(tmp_path_factory):
    yield from run_town(tmp_path_factory.mktemp("pages"))


def run_town(tmp_path):
    """Five members and one more account; all but the first, the reader's, sell what pages name."""
    town = Town(tmp_path / "town", 5, 1)
    for node in (*town.nodes[1:], *town.outside):
        source = "def find(data):\n    return b'glad\\n' * len(data.splitlines())\n"
        (node.home.path / "mood.py").write_text(source)
        town.configure(node, {}, [WORD_COUNT, MOOD, *BUILT_IN.values()])
    try:
        town.start()
        wait_until(lambda: town.outside[0].client.bond(1_000), "the last agent's bond")
        offered = town.nodes[0].client.capabilities
        wait_until(lambda: sum(len(c.agents) for c in offered().capabilities) == 25, "all offers")
        yield town
    finally:
        town.end()


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, id=page.name, marks=pytest.mark.full)
        for page in PAGES
        if list_run(page) and page.name not in (*WITH_OWN_TEST, DEVNET.name)
        if page not in (ROOT / "docs" / name for name in SHARING)
    ],
)
def test_a_page(page, town, tmp_path):
    follow(page, town, tmp_path)


@pytest.mark.parametrize(
    "name", [pytest.param(x, marks=[pytest.mark.full] * (x in SLOW_PAGES)) for x in SHARING]
)
def test_a_page_on_the_shared_network(name, shared_town, tmp_path):
    follow(ROOT / "docs" / name, shared_town, tmp_path)


def follow(page, town, tmp_path):
    (tmp_path / "desk").mkdir()
    with ExitStack() as stack:
        desk = Desk(tmp_path / "desk", stack)
        lay_out(desk, town)
        for shown in list_run(page):
            for text, step in STEPS:
                if text in shown:
                    step(desk, town)
            desk.type(shown)
            if "curl " in shown:  # it ends with 0 whatever the answer is
                assert re.search(r'"position": ?\d+|^6$', desk.out, re.MULTILINE), desk.out
                assert "urn:econode:problem" not in desk.out


@needs_landlock
def test_two_owners_follow_the_first_tutorial(tmp_path):
    up, join, *_ = list_run(ROOT / "docs" / "quickstart.md")
    write, analyse = list_run(ROOT / "docs" / "pool.md")
    *begin, _seller, _buyer, command = list_run(ROOT / "README.md")  # see test_readme_lines.py
    assert (begin, command) == ([up, join], "econode exec -- python3 train.py")

    def start(command, until):
        _, log = desk.start(command)
        return wait_until(lambda: re.search(until, log.read_text()), until)[0]

    with ExitStack() as stack:
        desk = Desk(tmp_path, stack)
        line = start(f"{up} --share --listen {make_address()}", r"econode1-\S+\s").strip()
        own, desk.home = desk.home, tmp_path / "partner"
        join = join.replace("econode1-...", line)
        start(f"{join} --share --listen {make_address()}", "tasks arrive")
        desk.home = own
        desk.type(write)
        desk.type(analyse)
        assert "{'spot_by_buyer': 40}" in desk.out


@pytest.mark.full
def test_the_first_program_prints_on_a_devnet_what_its_page_says(tmp_path):
    program, command = list_run(DEVNET)
    (tmp_path / ".venv").symlink_to(ROOT / ".venv")
    with ExitStack() as stack:
        desk = Desk(tmp_path, stack)
        desk.write("first.py", program)
        desk.type(command)
    assert program.rstrip().endswith("# 6")
    assert "6" in desk.out.splitlines()
    assert ("text", "6\n") in BLOCK.findall(DEVNET.read_text())


def test_the_graph_that_is_shown_is_the_one_that_is_run():
    blocks = BLOCK.findall((ROOT / "docs" / "extras" / "graphs.md").read_text())
    (shown,) = (text for language, text in blocks if language == "toml")
    assert tomllib.loads(shown) == tomllib.loads((EXAMPLES / "words.toml").read_text())


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        ("--dask tcp://scheduler.example:8786", ["scheduler.example"]),
        ("12D3@/ip4/192.0.2.7/tcp/4710 node.example", ["192.0.2.7", "node.example"]),
        ("http://127.0.0.1:$PORT/ /ip4/127.0.0.1/tcp/4710 docs/examples/words.toml", []),
    ],
)
def test_a_host_that_needs_a_stand_in_is_recognised(text, hosts):
    assert list_foreign_hosts(text) == hosts


def test_each_exception_and_step_is_still_needed():
    shown = [each for page in PAGES for each in list_shown(page)]
    assert [text for text in NOT_RUN if not any(each.startswith(text) for each in shown)] == []
    assert [text for text, _ in STEPS if not any(text in each for each in shown)] == []


def test_each_page_is_in_the_navigation_of_the_site():
    patterns = re.findall(r"\w[\w/*-]*\.md", (ROOT / "mkdocs.yml").read_text())
    listed = {page.name for pattern in patterns for page in (ROOT / "docs").glob(pattern)}
    assert {page.name for page in (ROOT / "docs").rglob("*.md")} - listed == set()
