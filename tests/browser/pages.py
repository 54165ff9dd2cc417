"""Small deeds on a page of the dashboard."""

import re
import secrets

from tests.browser.conftest import DESK, SHOTS

__all__ = ["DESK", "PHONE", "SEARCHED", "VIEWS", "go", "read_figure", "shoot", "show", "use_token"]

CORE_VIEWS = ("Overview", "Jobs", "Memory", "Market", "Accounts", "Network")
VIEWS = (
    *CORE_VIEWS,
    *("Tasks", "Calls", "Actors", "Polls", "Consensus", "Evidence"),
)
PHONE = {"width": 360, "height": 740}
SEARCHED = re.compile("Signs of collusion in the latest|nothing stands out")


def shoot(page, name, *, whole=True):
    """A picture of the whole page, or of what the window shows."""
    SHOTS.mkdir(parents=True, exist_ok=True)
    page.screenshot(path=SHOTS / f"{name}.png", full_page=whole)


def show(page, name):
    """Open a view by its link."""
    menu = page.get_by_role("navigation")
    menu.get_by_role("button").wait_for()
    if name not in CORE_VIEWS and menu.get_by_role("button", expanded=False).count():
        menu.get_by_role("button").click()
    menu.get_by_role("link", name=name, exact=True).click()
    page.wait_for_function("name => document.querySelector('h1').textContent === name", arg=name)


def go(page, route):
    """Open a view by its address, and wait until its heading has taken the place of the former
    one, which a change in the network only writes anew."""
    base, _, shown = page.url.partition("#")
    if shown.removeprefix("/") == route:
        return
    former = page.query_selector("h1")
    page.goto(f"{base}#/{route}")
    page.wait_for_function(
        "old => { const h1 = document.querySelector('h1'); return h1 && h1 !== old; }", arg=former
    )


def read_figure(page, name):
    return page.locator(f"dt:text-is('{name}') + dd").inner_text()


def use_token(page, node, right):
    """Open the front page anew, with a new token of this right. Returns the token."""
    order = {"name": f"page-{secrets.token_hex(4)}", "may": right}
    token = node.ask("POST", "/v1/tokens", body=order)["secret"]
    base = page.url.partition("#")[0]
    page.goto("about:blank")
    page.goto(f"{base}#token={token}")
    page.wait_for_selector("#link.good")
    return token
