"""The commands of `econode upgrade`, which show and vote on the version of a committee's rules.

The rules say how a committee's members execute operations. Fields in the code and the API call
their version `semantics`.
"""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    render_pairs,
    render_table,
    show,
)
from node.commands.naming import name_peers

if TYPE_CHECKING:
    from node.schemas.upgrades import Upgrades, Version

SEMANTICS_MAX = 65_535
"""A copy of `crdt.facts.upgrades.SEMANTICS_MAX`, which is slow to import."""

app = make_app("""Upgrade the network's rules.

The rules by which nodes execute operations have a version. The committee's members vote to
switch to a newer one.
""")


@app.command("status")
def status(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show the active version of the consensus rules, and the versions each member supports.

    \b
    Example:
      econode upgrade status
    """
    with open_client(home, committee) as client:
        upgrades = client.upgrades()
    head = ("member", "executes up to", "release", "consents to")
    rows = [
        (member.peer_id, member.semantics, member.program or "not announced", member.consents)
        for member in upgrades.members
    ]
    pairs = [
        ("semantics", f"version {upgrades.semantics}, since epoch {_find_epoch(upgrades)}"),
        ("this program", f"{upgrades.program}, supports up to version {upgrades.supported}"),
        ("a switch needs", f"{upgrades.q} of {upgrades.n} members who announced and consented"),
    ]
    show(upgrades, json, lambda: [*render_table(head, rows), "", *render_pairs(pairs)])
    hint_partners(upgrades, json)


def hint_partners(upgrades: Upgrades, as_json: bool) -> None:
    """Name the partners that a switch to the newest rules would, or might, shut out."""
    if upgrades.too_old:
        names = name_peers(", ".join(upgrades.too_old))
        hint(f"too old for version {upgrades.supported}, and must upgrade first: {names}", as_json)
    if upgrades.unreachable:
        names = name_peers(", ".join(upgrades.unreachable))
        hint(
            f"not connected, and perhaps too old for version {upgrades.supported}: {names}", as_json
        )


@app.command("list")
def list_versions(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """List the versions of the consensus rules, and which one the committee uses.

    \b
    Example:
      econode upgrade list
    """
    with open_client(home, committee) as client:
        upgrades = client.upgrades()
    head = ("version", "since", "changes")
    rows = [
        (version.semantics, _describe_since(version), version.changes or "(this program is older)")
        for version in upgrades.versions
    ]
    show(upgrades.versions, json, lambda: render_table(head, rows))


@app.command("consent")
def consent(
    version: Annotated[
        int, typer.Argument(min=1, max=SEMANTICS_MAX, metavar="VERSION", help="The newer version.")
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Vote, as a member, to switch to a newer version of the consensus rules.

    The first consent proposes the switch. Once a quorum has consented, the new version takes
    effect; this cannot be undone. A member whose software does not support the version stops taking
    part until it is upgraded.

    \b
    Example:
      econode upgrade consent 2
    """
    with open_client(home, committee) as client:
        executed = client.consent_upgrade(version)
    has_switched = executed.fact["kind"] == "epoch_began"
    state = f"switched after position {executed.position}" if has_switched else "waits for others"
    show(executed, json, lambda: render_pairs([("version", version), ("state", state)]))
    hint("see `econode upgrade status`", json)


def _find_epoch(upgrades: Upgrades) -> int | None:
    return next(
        version.epoch for version in upgrades.versions if version.semantics == upgrades.semantics
    )


def _describe_since(version: Version) -> str:
    if version.epoch is None:
        return "not yet"
    where = "" if version.position is None else f", after position {version.position}"
    return f"epoch {version.epoch}{where}"
