"""The owner's questions, answered on the front page of a network that begins with no concern."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

import econode
from node.home.built_in import BUILT_IN
from node.home.config import CapabilityConfig
from tests.browser.conftest import DESK, require_browser
from tests.browser.pages import PHONE, read_figure, shoot, show, use_token
from tests.browser.test_order import start
from tests.browser.test_usable import CONTRAST, NAMELESS
from tests.system.network import Network, wait_until

SOURCE = """import pathlib, time
def run(data):
    if data == b"bad":
        raise ValueError("no such row")
    while data == b"stuck" and not pathlib.Path(GATE).exists():
        time.sleep(0.05)
    return data * 2
"""
OFFERS = [
    CapabilityConfig(
        name="double", kind="python", target="double:run", specification="Example: ab"
    ),
    CapabilityConfig(name="review", kind="command", target=("rev",), verification="accepted"),
    BUILT_IN["python"],
]
CALM = "Nothing needs your attention."


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    require_browser()
    network = Network(folder := tmp_path_factory.mktemp("owners"), 4)
    network.gate = folder / "gate"
    for node in network.nodes:
        (node.home.path / "double.py").write_text(f"GATE = {str(network.gate)!r}\n{SOURCE}")
        network.configure(node, {}, OFFERS)
    try:
        network.start()
        offered = network.nodes[0].client.capabilities
        wait_until(lambda: sum(len(x.agents) for x in offered().capabilities) == 12, "all offers")
        yield network
    finally:
        network.end()


@pytest.fixture
def own(network):
    with econode.connect(network.nodes[0].home.path) as node:
        yield node


def tab_to(page, text):
    """Follow a link by the keyboard alone."""
    for _ in range(60):
        page.keyboard.press("Tab")
        if page.evaluate("() => document.activeElement.textContent") == text:
            return page.keyboard.press("Enter")
    pytest.fail(f"the keyboard does not reach {text!r}")


@pytest.mark.full
def test_a_node_that_hangs_is_told_from_one_that_needs_nothing(open_page):
    page = open_page()
    page.get_by_text(CALM).wait_for()
    page.route("**/v1/status?*", lambda route: None)
    page.get_by_text("No updates: the node does not answer").first.wait_for()
    assert page.get_by_text(CALM).count() == 0
    page.unroute_all(behavior="ignoreErrors")
    page.wait_for_selector("#link.good")


def test_a_page_appears_although_changes_come_faster_than_its_responses(open_page):
    page, held = open_page(), []
    show(page, "Network")
    page.route("**/v1/overview", lambda route: held.append(route))
    # After a click, a change could start a draw before the browser announces the new address.
    # The first request would then belong to a draw that is rightly dropped.
    page.evaluate(
        "() => { history.pushState(0, '', '#/'); dispatchEvent(new Event('hashchange')) }"
    )
    wait_until(
        lambda: page.evaluate("() => dispatchEvent(new Event('redraw'))") and held, "a request"
    )
    held[0].continue_()
    page.get_by_role("heading", name="Overview").wait_for()


def test_what_did_i_earn_today(network, own, open_page):
    def count_credits():
        found = own.ask("GET", "/v1/overview")
        return found["free"] + found["bonded"] + found["held"]

    page, before = open_page(), count_credits()
    spent = int(read_figure(page, "spent today"))
    earned = int(read_figure(page, "earned today"))
    with econode.connect(network.nodes[1].home.path) as buyer:
        while count_credits() < before + 20:
            buyer.run("double", str(count_credits()))
            network.wait_equal()
    wait_until(
        lambda: (
            int(read_figure(page, "earned today")) - earned == count_credits() - before
            and int(read_figure(page, "spent today")) == spent
        ),
        "the earnings on the page",
    )
    page.get_by_text(re.compile(r"Earned: [1-9][\d,]* for work, and [\d,]+ in the")).wait_for()
    assert re.search(r"[1-9]\d* earned", page.locator(".hours").get_attribute("aria-label"))


def test_a_seller_of_tasks_has_a_record_in_words(network, own, open_page):
    own.run("double", "record")
    page = open_page()
    page.locator(
        ".records li", has_text=re.compile(r"\d+ of \d+ recent tasks good")
    ).first.wait_for()
    show(page, "Accounts")
    assert "%" not in page.inner_text("main")


def test_how_long_will_my_job_take(network, own, open_page):
    page, inputs = open_page(), ["stuck", *map(str, range(9))]
    with ThreadPoolExecutor(1) as thread:
        job = thread.submit(lambda: list(own.map("double", inputs, name="thumbnails")))
        try:
            row = page.get_by_role("region", name="Jobs", exact=True).locator("tbody tr").first
            row.get_by_text("9 of 10").wait_for()
            assert re.search(r"running.*about \d+ s", row.inner_text(), re.DOTALL)
            shoot(page, "owner", whole=False)
            tab_to(page, "thumbnails")
            page.locator(".lane rect.busy").wait_for()
            assert page.locator(".lane rect.good").count() == 9
            assert page.evaluate(NAMELESS) == []
            shoot(page, "job")
            page.once("dialog", lambda dialog: dialog.accept())
            tab_to(page, "Cancel the job")
            page.locator("dd .tag", has_text="cancelled").wait_for()
            assert "cancelled" in str(job.result(60)[-1].outcome)
        finally:
            network.gate.touch()


def test_why_did_this_fail(own, open_page):
    page = open_page()
    with pytest.raises(econode.InputRejected):
        own.run("double", "bad")
    concern = page.locator(".concerns li", has_text="A task failed")
    concern.get_by_text("ValueError: no such row").wait_for()
    assert concern.inner_text().endswith("correct the input details")
    assert page.get_by_text(CALM).count() == 0
    tab_to(page, "details")
    page.get_by_role("heading", name="Why it failed").wait_for()
    assert (read_figure(page, "state"), read_figure(page, "grade")) == ("failed", "–")  # noqa: RUF001
    assert not re.search("excellent|satisfactory", page.locator("main").inner_text())


@pytest.mark.full
def test_a_job_that_waits_or_whose_function_raised_says_so(own, open_page):
    page, run = open_page(), {"run": "ab" * 16}
    own.ask("POST", "/v1/jobs", body=run | {"name": "means", "kind": "executor", "total": 9})
    own.ask("PUT", "/v1/jobs", body=run | {"done": 2, "waits": "calls wait for a seller"})
    concern = page.locator(".concerns li", has_text="means")
    concern.get_by_text("calls wait for a seller").wait_for()
    page.locator("tbody tr", has_text="means").get_by_text("it waits").wait_for()
    own.ask("PUT", "/v1/jobs", body=run | {"done": 2, "closed": True})
    concern.get_by_text("ended with 2 of 9 results").wait_for()
    ended = {"done": 8, "failed": 1, "reason": "KeyError: <b>celsius", "closed": True}
    own.ask("PUT", "/v1/jobs", body=run | ended | {"own_calls": 8, "own_ms": 400})
    concern.get_by_text("KeyError: <b>celsius").wait_for()
    page.get_by_placeholder("Find an id").fill("means")
    page.keyboard.press("Enter")
    page.get_by_role("heading", name="Job means").wait_for()
    page.get_by_role("img", name="direct calls").wait_for()
    page.locator("tbody tr", has_text="this machine").get_by_text("8", exact=True).wait_for()


def test_the_longest_name_fits_a_phone(network, open_page):
    (me, *_, peer), name = network.nodes, "W" * 32
    assert me.econode("name", "set", name, peer.peer_id).code == 0
    page = open_page(PHONE)
    show(page, "Accounts")
    page.get_by_role("link", name=name).first.wait_for()
    assert page.evaluate("() => document.documentElement.scrollWidth") <= PHONE["width"]
    page.get_by_role("link", name=name).first.click()
    page.get_by_role("heading", name=f"Account {name}").wait_for()
    assert page.evaluate("() => document.documentElement.scrollWidth") <= PHONE["width"]
    assert me.econode("name", "remove", name).code == 0


@pytest.mark.parametrize(
    ("size", "scheme"), [(DESK, "light"), pytest.param(PHONE, "dark", marks=pytest.mark.full)]
)
def test_is_anything_waiting_for_me(network, own, open_page, size, scheme):
    page = open_page(size, color_scheme=scheme)
    own.submit("review", scheme)
    poll = own.polls.open(f"A {scheme} room?", voters=[network.nodes[0].peer_id])
    answer = page.get_by_text("Your answer is awaited:")
    answer.wait_for()
    (question := page.locator(".concerns li", has_text=f"A {scheme} room?")).wait_for()
    assert page.evaluate(CONTRAST) == []
    assert page.evaluate("() => document.documentElement.scrollWidth") <= size["width"]
    shoot(page, f"waiting-{scheme}")
    watcher = open_page(size)
    use_token(watcher, own, "read")
    watcher.locator(".concerns li", has_text="is awaited").get_by_role(
        "link", name="details"
    ).click()
    watcher.get_by_role("region", name="Result").wait_for()
    assert watcher.get_by_role("button", name="Pay for it").count() == 0
    show(watcher, "Tasks")
    assert watcher.locator("main form").count() == 0
    watcher.close()
    tab_to(page, "pay or reject it")
    page.get_by_role("button", name="Pay for it").wait_for()
    tab_to(page, "Pay for it")
    own.polls.vote(poll["id"], "yes", now=True)
    show(page, "Overview")
    answer.wait_for(state="detached")
    question.wait_for(state="detached")


def test_peers_have_names_and_only_the_owner_gives_a_bare_one(network, open_page):
    me, ann, other, _ = network.nodes
    for node in (ann, other):
        assert node.econode("name", "set", "ann").code == 0
    page = open_page()
    show(page, "Accounts")
    for node in (ann, other):
        page.get_by_role("link", name=f"~ann …{node.peer_id[-8:]}").first.wait_for()
    page.get_by_role("link", name=f"~ann …{ann.peer_id[-8:]}").first.click()
    page.get_by_label("Nickname").fill("Ann")
    page.keyboard.press("Enter")
    page.get_by_role("heading", name="Account Ann").wait_for()
    assert me.econode("name", "list", "--json").document["chosen"] == {ann.peer_id: "Ann"}


def test_the_form_shows_a_specification_with_its_example(open_page):
    page = open_page()
    show(page, "Tasks")
    page.get_by_label("What").select_option(label="double 1")
    page.get_by_role("region", name="Specification").get_by_text("Example: ab").wait_for()
    page.get_by_role("button", name="Fill in an example").click()
    page.get_by_role("button", name="Show the price").click()
    start(page)
    page.get_by_role("region", name="Result").get_by_text("abab").wait_for()


@pytest.mark.full
def test_a_script_is_typed_as_a_script(open_page, tmp_path):
    page = open_page()
    show(page, "Tasks")
    page.get_by_label("What").select_option(label=f"Python scripts {BUILT_IN['python'].version}")
    page.get_by_role("textbox", name="Python script").wait_for()
    page.get_by_role("button", name="Fill in an example").click()
    assert page.get_by_role("textbox", name="Python script").input_value().startswith("print(sum(")
    (path := tmp_path / "script.py").write_text('print("größe")\r\nexit(3)\r\n', "utf-16")
    page.get_by_label("or a file").set_input_files(path)
    page.get_by_role("button", name="Show the price").click()
    start(page)
    result = page.get_by_role("region", name="Result")
    result.get_by_text("It ended with exit code 3.").wait_for()
    assert result.inner_text().startswith("größe\n")
