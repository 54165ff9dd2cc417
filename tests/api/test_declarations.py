"""Routes are declared once, and the declarations of released routes change only on purpose."""

import re
from pathlib import Path

import pytest

from node.routes import core, table
from node.routes.route import JSON_BYTES_MAX, Route

PINNED = Path(__file__).with_name("routes.txt").read_text().splitlines()


def describe(route):
    words = [route.method, route.path, route.right]
    if route.repeat is not None:
        words += [route.repeat, route.replay, str(route.body_bytes_max)]
    return " ".join(words)


def test_rights_repetitions_and_limits_are_as_pinned():
    declared, pinned = set(map(describe, table.ROUTES.values())), set(PINNED)
    changes = [f"+{line}" for line in declared - pinned] + [f"-{x}" for x in pinned - declared]
    if changes:
        pytest.fail("\n".join(["the routes differ from routes.txt:", *sorted(changes)]))


def test_a_change_must_say_what_a_repetition_does():
    with pytest.raises(ValueError, match="POST /v1/x needs `repeat`"):
        Route("POST", "/v1/x", bytes, right="trade")
    with pytest.raises(ValueError, match="GET /v1/x takes no `repeat`"):
        Route("GET", "/v1/x", bytes, right="read", repeat="adds")


def test_a_route_cannot_be_declared_twice(monkeypatch):
    twin = Route("GET", core.STATUS.path, bytes, right="anyone")
    monkeypatch.setattr(core, "TWIN", twin, raising=False)
    with pytest.raises(ValueError, match="GET /v1/status is declared twice"):
        table._collect()


@pytest.mark.parametrize("route", table.ROUTES.values(), ids=describe)
def test_a_request_finds_its_declaration(route):
    path = re.sub(r"{\w+}", "abcd", route.path)
    assert table.find_route(route.method, path) is route
    if route.method in ("POST", "PUT"):
        assert table.compute_body_bytes_max(route.method, path) == route.body_bytes_max


def test_an_unknown_path_has_no_route_and_the_usual_limit():
    assert table.find_route("POST", "/v1/auctions/ab/cd/bids") is None
    assert table.compute_body_bytes_max("POST", "/v1/blobs/unknown") == JSON_BYTES_MAX
