"""The dashboard in a real headless Chromium, over four real nodes that do a job meanwhile.

Screenshots of every view stay in `build/screenshots`.
"""

from itertools import combinations
from math import dist

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.extras.market import routes as market_routes
from tests.browser.pages import DESK, PHONE, SEARCHED, VIEWS, go, read_figure, shoot, show
from tests.system.network import wait_until


def test_every_view_says_what_the_api_says_while_a_job_runs(network, scene, open_page, job):
    page = open_page()
    for name in VIEWS:
        show(page, name)
        shoot(page, name.lower())
    assert job.wait(90) == 0
    client = network.nodes[0].client
    settled = sum(task.state == "settled" for task in client.tasks().tasks)
    assert settled >= 7
    show(page, "Network")
    page.wait_for_function(
        "n => document.querySelector('.flow [data-key=settled] b').textContent === n",
        arg=str(settled),
    )
    assert page.locator(".flow [data-key=settled] .chips a").count() == 5
    assert read_figure(page, "view") == str(client.status().view)
    assert read_figure(page, "conserved") == "yes"
    show(page, "Accounts")
    stake = {item.peer_id[-8:]: item for item in client.stake().accounts}
    rows = page.get_by_role("region", name="After entry").locator("tbody tr")
    assert rows.count() == len(stake)
    for row in rows.all():
        cells = row.locator("td").all_inner_texts()
        assert cells[2].replace(",", "") == str(stake[cells[0].strip("…")].bonded)


def test_the_network_is_drawn_with_links_committees_and_the_leader(network, scene, open_page):
    page = open_page()
    show(page, "Network")
    names = page.locator("main svg a").evaluate_all(
        "all => all.map(each => each.getAttribute('aria-label'))"
    )
    assert sum("primary" in name for name in names) == 1
    assert sum("this node" in name for name in names) == 1
    assert len(names) == len(network.nodes[0].client.members().members)
    assert page.locator("main svg line").count() == len(network.nodes[0].client.peers().peers)
    committees = page.get_by_role("region", name="Committees").locator("tbody tr")
    assert [row.locator("td").first.inner_text() for row in committees.all()] == ["main", "work"]
    page.select_option("#committee", "work")
    page.wait_for_function(
        "() => document.querySelector('main').textContent.includes('work, epoch')"
    )
    assert read_figure(page, "members") == "4, survives 1"


@pytest.mark.full
@pytest.mark.parametrize("size", [DESK, PHONE], ids=["desk", "phone"])
def test_500_peers_fit_the_picture_and_their_list_has_pages(scene, open_page, size):
    def add_peers(route):
        found = route.fetch().json()
        ids = (compute_peer_id(PrivateKey(n.to_bytes(32)).public) for n in range(497))
        more = [found["peers"][0] | {"peer_id": x, "connected": x[-1] > "9"} for x in ids]
        route.fulfill(json={"peers": found["peers"] + more})

    page = open_page(size)
    page.route("**/v1/peers", add_peers)
    show(page, "Network")
    page.wait_for_function("() => document.querySelectorAll('.peers circle').length > 500")
    shoot(page, f"500-peers-{size['width']}")
    dots = page.locator(".peers circle").evaluate_all(
        "all => all.map(x => [x.cx, x.cy, x.r].map(each => each.baseVal.value))"
    )
    assert all(r <= x <= 560 - r and r <= y <= 440 - r for x, y, r in dots)
    assert all(dist(a[:2], b[:2]) >= a[2] + b[2] for a, b in combinations(dots, 2))
    assert page.locator(".peers a:not([tabindex])").count() <= 5
    show(page, "Consensus")
    listed, rows = page.get_by_role("region", name="Peers of this node"), size is PHONE and 10
    assert listed.locator("tbody tr").count() == (rows or 100)
    listed.get_by_role("button", name="Show more").press("Enter")
    listed.locator("tbody tr").nth(2 * (rows or 100) - 1).wait_for()


def test_the_page_is_live_and_nobody_loses_their_place(network, scene, open_page):
    page = open_page()
    show(page, "Network")
    first = "[aria-label^='Newest facts'] tbody td a"
    link = page.locator(first).first
    before = link.inner_text()
    link.focus()
    network.nodes[0].client.transfer(network.nodes[1].peer_id, 5)
    page.wait_for_function(
        "([first, old]) => document.querySelector(first).textContent !== old", arg=[first, before]
    )
    assert page.evaluate("() => document.activeElement.textContent") == before
    assert page.evaluate("() => document.activeElement.tagName") == "A"


def test_the_market_shows_prices_variables_and_both_kinds_of_auctions(network, scene, open_page):
    page = open_page()
    show(page, "Market")
    text = page.locator("main").inner_text()
    (price,) = network.nodes[0].client.call_pages(market_routes.PRICES, "prices").prices
    row = page.get_by_role("region", name="What is offered").locator("tbody tr")
    assert row.locator("td").nth(1).inner_text() == str(price.price)
    for wanted in ("gpu-hour", "desk", "rate"):
        assert wanted in text
    auction = page.locator(".auctions > li").first
    assert "its price is" in auction.inner_text()
    assert auction.locator("tbody tr").count() > auction.locator(".tag").count() == 1
    row.locator("a").first.click()
    page.wait_for_function(
        "() => document.querySelector('h1').textContent.startsWith('Market of count')"
    )
    assert read_figure(page, "posted price") == str(price.price)
    shoot(page, "market-of-one")


def test_stake_falls_when_a_bond_burns(network, scene, open_page):
    page = open_page()
    show(page, "Accounts")
    drawn = page.locator("figure svg[aria-label^='Bonded credits']").first
    assert "0" in drawn.get_attribute("aria-label")
    show(page, "Evidence")
    row = page.get_by_role("region", name="The newest first").locator("tbody tr").first
    assert "slashed 10,000" in row.inner_text()


@pytest.mark.parametrize("scheme", ["light", pytest.param("dark", marks=pytest.mark.full)])
def test_it_fits_a_phone(open_page, scene, scheme):
    page = open_page(PHONE, color_scheme=scheme)
    routes = [f"task/{scene.task}", f"auction/{scene.sold}", f"variable/{scene.variable}"]
    overflow = "() => document.documentElement.scrollWidth - document.documentElement.clientWidth"
    for name in VIEWS:
        show(page, name)
        shoot(page, f"phone-{scheme}-{name.lower()}")
        assert page.evaluate(overflow) <= 0, f"{name} is wider than the screen"
    for route in routes:
        go(page, route)
        shoot(page, f"phone-{scheme}-{route.split('/')[0]}")
        assert page.evaluate(overflow) <= 0, f"{route} is wider than the screen"


@pytest.mark.full
def test_every_view_in_the_dark(open_page, scene):
    page = open_page(DESK, color_scheme="dark")
    for name in VIEWS:
        show(page, name)
        shoot(page, f"dark-{name.lower()}")


def test_without_the_token_nothing_is_shown(network, browser):
    context = browser.new_context()
    page = context.new_page()
    page.goto(network.nodes[0].home.find_dashboard().split("#")[0])
    page.wait_for_selector("input#token")
    assert not page.locator("nav").is_visible()
    page.fill("input#token", "x" * 43)
    page.keyboard.press("Enter")
    page.wait_for_selector("p.bad:text('did not accept')")
    page.fill("input#token", network.nodes[0].home.load_token())
    page.keyboard.press("Enter")
    page.wait_for_selector("#link.good")
    context.close()


def test_evidence_is_shown_while_the_search_for_collusion_lasts(open_page):
    page, held = open_page(), []
    page.route("**/v1/market/screens?*", lambda route: held.append(route), times=1)
    show(page, "Evidence")
    page.get_by_text("Proven offences").wait_for()
    page.get_by_text("still searching").wait_for()
    wait_until(lambda: page.title() and held, "the request")  # a call lets playwright deliver it
    held[0].continue_()
    page.get_by_text(SEARCHED).wait_for()
