"""The front page on a pair that `up` and `join` have made: machines, logs, the owner's buttons."""

import math
import re
import time
import venv
from contextlib import closing
from types import SimpleNamespace

import msgspec
import pytest

import econode
from devnet.bench.jobs.lab import Lab
from devnet.processes import stop_all
from node.home.config_file import load_config
from node.home.folder import Home
from node.monitoring.concerns import describe_limited_address, list_concerns
from node.schemas.status import PartnerList, Status
from protocols.ledger.tabs.rules import TAB_DEPOSIT
from protocols.membership.invitation import read_line
from tests.browser.conftest import require_browser
from tests.browser.pages import PHONE, VIEWS, go, read_figure, shoot, show, use_token
from tests.browser.test_usable import CONTRAST, NAMELESS
from tests.exec.test_on_nodes import User
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import wait_until

TRAINING = r"printf '<b>epoch %s\n' 1 2; sleep 999"
CUT_OFF = """() => [...document.querySelectorAll('main .scroll')]
  .filter(each => each.scrollWidth > each.clientWidth).map(each => each.ariaLabel)"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    require_browser()
    folder = tmp_path_factory.mktemp("pair")
    settings = {"ECONODE_AGENT_WORKERS": "4", "ECONODE_AGENT_CORES": "4"}
    settings["ECONODE_CACHE"] = str(folder / "cache")  # the user's, as on one machine
    with closing(Lab(folder, ["buyer", "seller"], settings)) as lab:
        lab.pair()
        venv.create(lab.folder / "environment", symlinks=True)
        yield lab


@pytest.fixture(scope="module")
def network(lab):
    return SimpleNamespace(nodes=[SimpleNamespace(home=Home(lab.folder / "buyer"))])


@pytest.fixture
def buyer(lab):
    with lab.connect("buyer") as node:
        yield node


@pytest.fixture
def command(lab, buyer, tmp_path):
    """The job of a command that runs on three of the seller's cores."""
    job = User(lab, tmp_path).sh(TRAINING, "--detach", "--cores", "3")[0].strip()
    yield job
    buyer.jobs.cancel(job)


def find_button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def open_seller(lab, open_page):
    return open_page(home=Home(lab.folder / "seller"))


def search(page, text):
    page.get_by_role("searchbox").fill(text)
    page.keyboard.press("Enter")


def list_open_invitations(node):
    invitations = node.ask("GET", "/v1/invitations")["invitations"]
    return [each for each in invitations if each["state"] == "open"]


def revoke(page):
    page.once("dialog", lambda dialog: dialog.accept())
    find_button(page, "Revoke").click()
    find_button(page, "Revoke").wait_for(state="detached")


def test_the_owner_watches_cancels_pauses_and_invites(buyer, command, open_page):
    page = open_page()
    page.get_by_text("3 of 4 cores").wait_for()
    assert "native" not in page.inner_text("main")
    shoot(page, "pool")

    page.get_by_role("link", name="log", exact=True).first.click()
    log = page.get_by_role("region", name="Log")
    log.get_by_text("epoch 2").wait_for()
    assert log.inner_text() == "<b>epoch 1\n<b>epoch 2"
    show(page, "Overview")
    page.once("dialog", lambda dialog: dialog.accept())
    find_button(page, "Cancel").click()
    page.locator(".tag", has_text="cancelled").first.wait_for()

    find_button(page, "Pause sharing").dblclick()
    page.get_by_text("sharing is paused").wait_for()
    find_button(page, "Resume sharing").press("Enter")
    find_button(page, "Pause sharing").wait_for()
    assert page.evaluate("document.activeElement.textContent") == "Pause sharing"

    page.get_by_role("link", name="Invite somebody").click()
    find_button(page, "Pay and invite").dblclick()
    line = page.locator("#secret .command").inner_text().removeprefix("econode join ")
    assert read_line(line).credits == 5_000_000
    assert len(list_open_invitations(buyer)) == 1
    show(page, "Accounts")
    page.get_by_role("row").filter(has_text="your open invitation").get_by_text(
        "5,000,000"
    ).wait_for()
    go(page, "invite")
    find_button(page, "Show").click()
    page.locator("#secret .command").wait_for()
    revoke(page)
    assert line not in page.content()


def test_a_command_is_seen_in_the_market_and_in_its_sellers_record(lab, open_page, tmp_path):
    user = User(lab, tmp_path)
    user.sh("sleep 0.1; : '<i>'")
    user.type("exec", "-y", "--", "pyhton", code=125)
    page = open_page(PHONE)
    page.get_by_text("Nothing needs your attention").wait_for()
    show(page, "Market")
    auction = page.locator(".auctions > li").first.inner_text()
    assert all(text in auction for text in ("<i>", "it is the only bidder", "won", "core-hour"))
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    assert page.evaluate(CUT_OFF) == []
    assert "%" not in auction
    shoot(page, "phone-auction")
    show(page, "Accounts")
    seller, founder = page.get_by_role("region", name="Sellers").locator("tbody tr").all()
    assert "delivered for you" in seller.inner_text()
    summary = seller.locator("[data-title=reputation]").inner_text()
    assert re.fullmatch(r"(\d) of \1 delivered; little is known yet", summary)
    assert "delivered; little is known yet" in user.type("peers")[0]
    assert seller.locator("[data-title='vouched for by'] a").count() == 1
    assert founder.locator(".tag").inner_text() == "new"
    assert page.locator("figure:has(svg[aria-label^=Score]) .legend li").count() == 1
    assert page.get_by_role("region", name="After entry").locator("tbody tr").count() == 2
    show(page, "Network")
    page.get_by_text("ratings of sellers").wait_for()
    assert page.locator(".flow").count() == 0
    assert "1 members" not in page.inner_text("main")
    show(page, "Calls")
    page.get_by_text("360 a core-hour").wait_for()
    assert "360 a core-hour" in user.type("tabs")[0]


def test_a_detached_command_is_followed_to_its_fetch(lab, buyer, open_page, tmp_path):
    user = User(lab, tmp_path)
    job = user.sh("sleep 1.5; exit 4 # Needle", "--detach")[0].strip()
    page = open_page()
    concern = page.locator(".concerns li", has_text="unfetched")
    assert concern.locator("code").inner_text() == f"econode job fetch {job}"
    shoot(page, "unfetched")

    rows = page.get_by_role("region", name="Credits that are not free").locator("tbody tr")
    assert re.search(r"returns after \w+ \d+, ", rows.filter(has_text="prepaid at").inner_text())
    own = buyer.owner.overview()
    assert sum(each["credits"] for each in own["holdings"]) == own["bonded"] + own["held"]
    (tab,) = (each for each in buyer.tabs()["tabs"] if each["role"] == "buyer")
    at_seller = {each["kind"]: each["credits"] for each in own["holdings"] if each["peer_id"]}
    assert at_seller["deposits"] == TAB_DEPOSIT
    assert at_seller["prepaid"] == pytest.approx(tab["cover"] - tab["total"], abs=1)
    assert re.search(r"not free +[\d,]+ prepaid at .* returns after", user.type("status")[0])

    search(page, "needle")
    page.locator(".lane rect.bad").wait_for()
    assert page.locator(".lane rect.good").count() == 0
    show(page, "Overview")
    user.start("job", "fetch", job).communicate(timeout=120)
    concern.wait_for(state="detached")
    search(page, page.locator("main a", has_text="~").first.inner_text())
    page.get_by_role("heading", name="Account ").wait_for()


def test_a_sweeps_failed_inputs_are_listed_until_it_is_resumed(lab, buyer, open_page, tmp_path):
    user = User(lab, tmp_path)
    (tmp_path / "list.txt").write_text("fine\n<b>odd\n")
    script = 'echo "log of $0"; test "$0" = fine || test -e "$0" || exit 7'
    words = "--each", "list.txt", "--", "sh", "-c", script, "{}"
    job = user.type("exec", "-y", "--detach", *words)[0].strip()
    page = open_page()
    concern = page.locator(".concerns li", has_text="Inputs failed")
    concern.locator("code", has_text="--resume").wait_for()
    assert "`" not in page.inner_text("main")
    go(page, f"job/{job}")
    row = page.get_by_role("region", name="Failed inputs").locator("tbody tr")
    assert row.locator("[data-title=input]").inner_text() == "<b>odd"
    assert row.locator("[data-title='exit code']").inner_text() == "7"
    row.get_by_role("link", name="log").click()
    page.get_by_role("region", name="Log").get_by_text("log of <b>odd").wait_for()
    shoot(page, "failed-inputs")

    (tmp_path / "others.txt").write_text("fine\nlist.txt\n")
    user.type("exec", "-y", "--each", "others.txt", *words[2:])
    assert lab.type("buyer", "job", "show", job)["redone_by"] is None

    show(page, "Overview")
    (tmp_path / "<b>odd").touch()
    record = buyer.ask("GET", "/v1/standings")["standings"][0]["summary"]
    said = user.type("exec", "-y", "--resume", "--after-edit", "keep", *words)[1]
    concern.wait_for(state="detached")
    assert buyer.ask("GET", "/v1/standings")["standings"][0]["summary"] == record
    assert "(ran 1 here)" in said
    newest = page.get_by_role("region", name="Jobs", exact=True).locator("tbody tr").first
    assert newest.locator("[data-title=on]").inner_text() == "this machine"
    assert "this machine" in user.type("job", "list")[0].splitlines()[1]


def test_a_guests_command_counts_as_sold_and_is_seen_stopping(lab, buyer, open_page, tmp_path):
    user = User(lab, tmp_path)
    stubborn = "trap '' TERM; touch starts.txt; until test -e gate; do sleep 0.1; done"
    job = user.sh(stubborn, "--detach", "--cores", "3")[0].strip()
    wait_until(lambda: [*lab.folder.glob("seller/commands/*/checkouts/*/starts.txt")], "its start")
    try:
        page = open_page()
        go(page, f"job/{job}")
        page.locator(".lane rect.busy").wait_for()
        page = open_seller(lab, open_page)
        page.get_by_role("region", name="Offers").get_by_text("3 of 4").first.wait_for()
        row = page.get_by_role("row").filter(has_text=job)
        page.once("dialog", lambda dialog: dialog.accept())
        find_button(row, "Cancel").click()
        row.locator(".tag", has_text="stopping").wait_for()
        assert find_button(row, "Cancel").count() == 0
    finally:
        user.open_gate()
    row.wait_for(state="detached")
    user.start("job", "fetch", job).communicate(timeout=120)


def test_a_node_without_partners_says_so(open_page):
    def be_alone(route):
        status = msgspec.json.decode(route.fetch().body(), type=Status)
        address = describe_limited_address(["/ip4/127.0.0.1/tcp/4710"])
        alone = msgspec.structs.replace(
            status, partners=PartnerList((), 0, ()), limited_address=address
        )
        alone = msgspec.structs.replace(alone, concerns=list_concerns(alone))
        route.fulfill(body=msgspec.json.encode(alone), content_type="application/json")

    page = open_page()
    page.route("**/v1/status?*", be_alone)
    page.reload()
    page.get_by_text("no partner yet").wait_for()
    page.get_by_text("127.0.0.1:4710, which no other machine reaches").wait_for()


def test_an_agent_is_seen_with_its_price_record_and_share_of_the_work(lab, buyer, open_page):
    agent = econode.capability(lambda data: data, name="echo", price=6)
    with agent.offered(lab.folder / "seller"):
        lab.wait_offer("buyer", "echo", lab.type("seller", "id")["peer_id"])
        for is_right in (True, True, False):
            buyer.rate(buyer.call("echo", "a"), is_right)
        page = open_page(PHONE)
        show(page, "Market")
        market = page.locator(".sellers > li", has_text="echo")
        cells = market.locator("tbody td").all_inner_texts()
    assert cells[1:] == ["6", "100\u00a0%", "2 right, 1 wrong for you"]
    assert market.locator(".shares rect").count() == 3
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    market.get_by_text("no offer").wait_for()

    def be_offline(route):
        status = route.fetch().json()
        status["partners"]["partners"][0]["online"] = False
        route.fulfill(json=status)

    assert market.get_by_text("offline").count() == 0
    page.route("**/v1/status?*", be_offline)
    page.reload()
    market.get_by_text("offline").wait_for()


@pytest.mark.full
def test_an_invitation_is_paid_once_although_its_response_is_lost(buyer, open_page):
    def garble(route):
        route.fulfill(response=route.fetch(), body="")

    page = open_page(PHONE, permissions=["clipboard-read", "clipboard-write"])
    go(page, "invite")
    page.route(lambda url: url.endswith("/v1/invitations?"), garble, times=1)
    find_button(page, "Pay and invite").click()
    page.locator("form .bad").wait_for()
    find_button(page, "Pay and invite").click()
    find_button(page, "Copy").click()
    page.get_by_text("Copied.").wait_for()
    copied = page.evaluate("navigator.clipboard.readText()")
    assert len(list_open_invitations(buyer)) == 1
    assert page.evaluate(NAMELESS) == page.evaluate(CONTRAST) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    show(page, "Overview")
    go(page, "invite")
    assert "econode1-" not in page.content()
    find_button(page, "Show").click()
    assert page.inner_text("#secret .command") == copied
    revoke(page)


def test_a_read_only_token_only_watches(buyer, command, open_page):
    page = open_page()
    base = page.url.partition("#")[0]
    use_token(page, buyer, "operate")  # it may neither cancel the owner's job nor read its log
    page.get_by_text("3 of 4 cores").wait_for()
    assert page.locator(".row-actions > *").count() == 0
    token = use_token(page, buyer, "read")
    page.get_by_text("3 of 4 cores").wait_for()
    for route in ("", "invite", f"job/{command}"):
        go(page, route)
        assert page.locator("main button, main .button, .log, .row-actions a").count() == 0
    go(page, f"account/{buyer.ask('GET', '/v1/status')['peer_id']}")
    assert page.locator("main form").count() == 0
    for method, path in (
        ("PUT", "sharing/pause"),
        ("POST", "invitations"),
        ("GET", "invitations"),
        ("POST", f"jobs/{command}/cancel"),
    ):
        headers = {"authorization": f"Bearer {token}"}
        assert page.request.fetch(f"{base}v1/{path}", method=method, headers=headers).status == 403


@pytest.mark.full
def test_a_pause_is_stored_and_the_command_line_ends_it(lab, buyer, open_page):
    page = open_page()
    find_button(page, "Pause for an hour").click()
    page.get_by_text("sharing is paused until").wait_for()
    assert load_config(lab.folder / "buyer/config.toml").sharing.resume_at > time.time()
    with pytest.raises(Exception, match="expected no duration"):
        buyer.ask("PUT", "/v1/sharing/pause", body={"paused": False, "duration_ms": 5_000})
    lab.type("buyer", "share", "resume")
    find_button(page, "Pause sharing").wait_for()


@pytest.mark.full
def test_a_log_that_does_not_come_holds_up_nothing(command, open_page):
    page = open_page()
    page.route("**/log", lambda route: None)
    go(page, f"job/{command}")
    page.get_by_text("Asking the machine").wait_for()
    find_button(page, "Cancel the job").wait_for()


@pytest.mark.full
def test_direct_work_is_earned_before_it_is_claimed(lab, buyer, open_page, tmp_path):
    User(lab, tmp_path).sh("sleep 3")
    with econode.Executor(node=buyer, local=0) as executor:
        assert list(executor.map(abs, [-1, -2])) == [1, 2]
    page = open_page()
    for name in VIEWS:
        show(page, name)
        assert "native" not in page.locator("main").text_content(), name
    show(page, "Calls")
    assert "per million" not in page.inner_text("main")
    page.goto(Home(lab.folder / "seller").find_dashboard())
    page.get_by_text("still to be paid out").wait_for()
    with lab.connect("seller") as seller:

        def is_counted():
            (tab,) = seller.ask("GET", "/v1/tabs")["tabs"]
            unclaimed = math.ceil(tab["total"]) - tab["paid"]
            claimed = sum(period["earned"] for period in seller.owner.overview()["periods"])
            is_spent = buyer.owner.overview()["unclaimed_spent"] == unclaimed
            return is_spent and int(read_figure(page, "earned today")) == claimed + unclaimed

        wait_until(is_counted, "the earnings on the page")


@pytest.mark.full
@pytest.mark.parametrize("name", ["buyer", "seller"])
def test_buyer_and_owner_cancel_from_the_queue(lab, command, open_page, name):
    page = open_page()
    page.goto(Home(lab.folder / name).find_dashboard())
    page.wait_for_selector("#link.good")
    go(page, "jobs")
    row = page.get_by_role("row").filter(has_text=command)
    assert "<b>epoch" in row.inner_text()
    page.once("dialog", lambda dialog: dialog.accept())
    find_button(row, "Cancel").click()
    row.wait_for(state="detached")


@pytest.mark.full
def test_prices_loads_and_a_commands_usage_are_drawn(lab, buyer, open_page, tmp_path):
    user = User(lab, tmp_path)
    job = user.sh("timeout 3 yes >/dev/null; sleep 999", "--detach", "--cores", "3")[0].strip()
    page = open_page()
    go(page, "jobs")
    page.get_by_role("img", name="75 %, this machine 0 %").wait_for()
    page.get_by_role("img", name="497, this machine 360").wait_for()
    shoot(page, "prices")
    go(page, f"job/{job}")
    page.get_by_role("img", name="CPU, now: busy cores 0.0").wait_for()
    page.get_by_role("img", name="Memory, now").wait_for()
    shoot(page, "usage")
    buyer.jobs.cancel(job)
    user.sh("sleep 3")
    shown = user.type("job", "show")[0]
    assert all(text in shown for text in ("sleep 3", "each bar is 1s", "won because"))
    assert {"partner", "duration", "exit"} <= set(user.type("job", "list")[0].split())


def test_a_founder_that_is_off_is_one_alarm_with_its_name(lab, buyer, open_page):
    """This test ends the pair's network, so it is the last."""
    lab.type("seller", "name", "set", "ann", buyer.ask("GET", "/v1/status")["peer_id"])
    page = open_seller(lab, open_page)
    stop_all([lab.nodes.pop("buyer")])
    lab.wait("seller", lambda node: node.ask("GET", "/v1/status")["alarms"], "raise the alarm")
    page.reload()
    page.get_by_text("Trading has stopped").first.wait_for()
    (alarm,) = page.locator("#alerts p").all_inner_texts()
    assert re.search(r"\bann\b", alarm)
    assert not re.search("12D3KooW|new network|`", alarm)
