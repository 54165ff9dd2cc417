"""The detail pages of the dashboard: any task, auction, account, entry, variable and offence, each
with a certificate that is checked elsewhere by the command that the page names."""

import json

import pytest

from econode import connect
from econode.formats.pack_format import encode_items
from node.extras.cells import routes as cell_routes
from tests.browser.pages import go, read_figure, shoot, show
from tests.browser.scene import do
from tests.system.network import ROOT, econode, wait_until


def download(page, folder):
    with page.expect_download() as waiting:
        page.get_by_role("button", name="Download the certificate").click()
    file = folder / waiting.value.suggested_filename
    waiting.value.save_as(file)
    return file


def check_elsewhere(page, network, folder):
    """Run the command that the page names, with the genesis and the file alone."""
    file = download(page, folder)
    (folder / "genesis.json").write_bytes(network.nodes[1].home.genesis_path.read_bytes())
    command = page.locator("pre.command").inner_text().split()
    assert command[0] == "econode"
    assert command[-2:] == ["--genesis", "genesis.json"]
    arguments = [folder / word if word in (file.name, "genesis.json") else word for word in command]
    done = econode(*arguments[1:], "--json", "--home", folder / "nobody")
    assert done.code == 0, done.out + done.err
    return json.loads(done.out)


def test_a_task(network, scene, open_page, tmp_path):
    page = open_page()
    show(page, "Tasks")
    page.locator(f"main table a[href='#/task/{scene.task}']").click()
    page.get_by_role("button", name="Verify it").click()
    said = page.locator("main p[role=status]")
    page.wait_for_function(
        "() => (document.querySelector('main p[role=status]')?.textContent ?? '').length > 1"
    )
    assert said.inner_text().startswith("Valid: entry ")
    assert "task ended" in said.inner_text()
    task = network.nodes[0].client.task(scene.task)
    assert read_figure(page, "price") == str(task.price)
    bids = page.get_by_role("region", name="Bids are shown").locator("tbody tr")
    assert bids.count() == 3  # who asks does not bid
    assert sum("won" in row for row in bids.all_inner_texts()) == 1
    shoot(page, "task")
    assert check_elsewhere(page, network, tmp_path)["facts"][-1]["kind"] == "task_ended"


@pytest.mark.full
def test_a_pack(network, scene, open_page):
    node = network.nodes[0]
    (digest,) = node.client.put_blobs([encode_items([b"a", b"bb", b"ccc"])], False)
    body = {"tasks": [{"capability": "count", "input": digest, "items": 3}]}
    with connect(node.home.path) as buyer:
        (task,) = buyer.ask("POST", "/v1/tasks", body=body | {"options": {"checks": "spot"}})[
            "tasks"
        ]
        buyer.wait(f"{task}.0")
    page = open_page()
    show(page, "Tasks")
    link = f"a[href='#/task/{task}']"
    assert "3 items, spot checks" in page.locator(f"main tr:has({link})").inner_text()
    page.locator(f"main table {link}").click()
    assert read_figure(page, "items") == "3"
    assert read_figure(page, "checks").startswith("spot: members run a sample")
    assert f"econode task result {task[:8]}.0" in page.locator("main").inner_text()


@pytest.mark.full
def test_auctions_and_their_bids(network, scene, open_page, tmp_path):
    page = open_page()
    go(page, f"auction/{scene.english}")
    assert read_figure(page, "state") == "bidding"
    assert page.locator("svg[aria-label^='Best bid over time']").count() == 1
    before = read_figure(page, "price")
    network.nodes[3].client.auctions.bid(scene.english, int(before) + 10)
    page.wait_for_function(
        "old => [...document.querySelectorAll('dt')].find(dt => dt.textContent === 'price')"
        ".nextSibling.textContent !== old",
        arg=before,
    )
    shoot(page, "auction-english")
    go(page, f"auction/{scene.sold}")
    assert read_figure(page, "state") == "sold"
    assert "gpu-hour: 90" in page.get_by_role("region", name="Sealed bids").inner_text()
    shoot(page, "auction")
    assert check_elsewhere(page, network, tmp_path)["result"]["auction"] == scene.sold


@pytest.mark.full
def test_an_account(network, scene, open_page, tmp_path):
    node = network.nodes[0]
    node.client.call(cell_routes.WRITE, b"80 <b>", name="limits/speed", lasts_ms=0)
    page = open_page()
    go(page, f"account/{node.peer_id}")
    assert (
        "80 <b>"
        in page.get_by_role("region", name="Named values, replicated to all members").inner_text()
    )
    free = node.client.stake(node.peer_id).accounts[0].free
    page.wait_for_function(
        "free => [...document.querySelectorAll('dd')]"
        ".some(dd => dd.textContent.replaceAll(',', '') === free)",
        arg=str(free),
    )
    shoot(page, "account")
    facts = check_elsewhere(page, network, tmp_path)["facts"]
    assert any(node.peer_id in json.dumps(fact) for fact in facts)


@pytest.mark.full
def test_an_entry(network, scene, open_page, tmp_path):
    page = open_page()
    position = network.nodes[0].client.status().certified_position
    go(page, f"entry/{position}")
    shown = page.locator("ol.timeline > li").count()
    document = check_elsewhere(page, network, tmp_path)
    assert (document["position"], len(document["facts"])) == (position, shown)
    shoot(page, "entry")
    page.get_by_role("link", name="previous").click()
    page.wait_for_function(
        "at => document.querySelector('h1').textContent === `Entry ${at}`", arg=str(position - 1)
    )


@pytest.mark.full
def test_a_variable(network, scene, open_page):
    page = open_page()
    go(page, f"variable/{scene.variable}")
    assert read_figure(page, "value") == "20"
    assert page.locator("svg[aria-label^='Value over time']").count() == 1
    shoot(page, "variable")


@pytest.mark.full
def test_an_offence(network, scene, open_page, tmp_path):
    page = open_page()
    go(page, f"evidence/{scene.offence}")
    assert read_figure(page, "state") == "punished"
    shoot(page, "offence")
    document = check_elsewhere(page, network, tmp_path)
    assert (document["proven"], document["id"]) == (True, scene.offence)


@pytest.mark.full
@pytest.mark.parametrize(
    ("text", "heading"),
    [
        *(
            ("task", "Task "),
            ("sold", "Auction "),
            ("account", "Account "),
            ("rate", "Results for"),
        ),
        *(("…account", "Account "), ("desk", "Auction "), ("count 1", "Market of count")),
        *(("entry 1", "Entry 1"), ("Task …", "Task "), ("variable rate", "Variable ")),
    ],
)
def test_anything_is_found_by_a_part_of_its_name(network, scene, open_page, text, heading):
    """Also by the names that the page itself writes. A variable shares its name with the auctions
    of its right."""
    page = open_page()
    peer = network.nodes[2].peer_id
    wanted = {
        "task": scene.task[:10],
        "sold": scene.sold[:10],
        "account": peer[-8:],
        "…account": f"…{peer[-8:]}",
        "Task …": f"Task {scene.task[:16]}",
    }
    page.get_by_role("searchbox").fill(wanted.get(text, text))
    page.keyboard.press("Enter")
    page.wait_for_function(
        "start => document.querySelector('h1').textContent.startsWith(start)", arg=heading
    )


@pytest.mark.full
def test_what_is_not_there_is_said_without_an_error(open_page, scene):
    page = open_page()
    go(page, "find/ffffffffffffffff")
    assert "Nothing in this committee" in page.locator("main").inner_text()
    go(page, "nowhere")
    assert page.locator("h1").inner_text() == "Page not found"
    go(page, "entry/999999")
    assert "does not exist yet" in page.locator("main").inner_text()


@pytest.mark.full
def test_an_actor_is_shown_with_its_host_and_its_rate(network, open_page):
    node, page = network.nodes[0], open_page()
    show(page, "Actors")
    do(node, "actor", "deploy", "shopping", ROOT / "docs" / "examples" / "shopping.py")
    row = page.get_by_role("row").filter(has_text="shopping")
    row.get_by_text("1 of 1").wait_for()
    assert row.locator(f"a[href$='{node.peer_id}']").count() == 2

    def call_and_read_rate():
        do(node, "actor", "call", "shopping", "add", "milk")
        return int(row.locator("th, td").nth(4).inner_text())

    wait_until(call_and_read_rate, "a rate above 0")
    shoot(page, "actors-deployed")
    do(node, "actor", "stop", "shopping")
    row.get_by_text("stopped").wait_for()
