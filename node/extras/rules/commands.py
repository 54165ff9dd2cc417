"""econode rules and econode allowance: change parameters by vote, and set recurring payments."""

from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import DAY_MS, Unclear, read_whole, render_duration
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
from node.commands.reading import parse_duration, parse_percent, read_id, read_peer
from node.machine.local_time import tell_day

if TYPE_CHECKING:
    from node.extras.rules.schemas import AllowanceOrder, RulesProposal

rules = make_app("""Change the network's parameters.

A quorum of members changes them within bounds. Tasks keep the rates of their opening.
""")
allowance = make_app("""Pay an account at intervals.

The committee makes each payment, also while your node is off.
""")
_KEPT = 1_000


@rules.command("show")
def _show(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show the parameters that can change, and open proposals.

    \b
    Example:
      econode rules show
    """
    from node.extras.rules import routes

    with open_client(home, committee) as client:
        found = client.call(routes.SHOW)
    rows = [(x.name, x.value, x.genesis, x.least, x.most) for x in found.parameters]
    table = render_table(("parameter", "value", "in the genesis", "least", "most"), rows)
    show(
        found,
        json,
        lambda: [*table, *(x for each in found.proposals for x in ("", *_render(each)))],
    )


@rules.command("propose")
def _propose(
    changes: Annotated[
        list[str], typer.Argument(metavar="NAME=VALUE...", help="Parameters that change together.")
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """As a member, propose new values, and consent to them.

    \b
    Example:
      econode rules propose operation_fee=2 bonus_ppm=10% bid_phase_ms=8s
    """
    from node.extras.rules import routes, schemas

    if len(values := dict(map(_read_change, changes))) < len(changes):
        raise typer.BadParameter("name each parameter once")
    with open_client(home, committee) as client:
        _tell(client.call(routes.PROPOSE, schemas.RulesOrder(values)), json)


def _read_change(text: str) -> tuple[str, int]:
    name, _, value = map(str.strip, text.partition("="))
    if name.endswith("_ms") and value[-1:].isalpha():
        return name, parse_duration(value)
    if "_ppm" in name and value.endswith("%"):
        return name, parse_percent(value)
    try:
        return name, read_whole(value)
    except Unclear as error:
        raise typer.BadParameter(f"expected NAME=NUMBER, got {text!r}: {error}") from None


@rules.command("consent")
def _consent(
    id_: Annotated[
        str, typer.Argument(metavar="ID", parser=read_id, help="12 digits of the proposal's id.")
    ],
    undo: Annotated[bool, typer.Option("--undo", help="Withdraw your consent.")] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """As a member, consent to a proposal, for a week.

    \b
    Example:
      econode rules consent 3f9a1b2c4d5e
    """
    from node.extras.rules import routes, schemas

    with open_client(home, committee) as client:
        _tell(client.call(routes.CONSENT, schemas.RulesConsent(not undo), proposal=id_), json)


@allowance.command("set")
def _set(
    peer: Annotated[str, typer.Argument(metavar="PEERID", parser=read_peer, help="Who is paid.")],
    amount: Annotated[
        int, typer.Argument(min=0, metavar="CREDITS", help="The most of one payment; 0 ends it.")
    ],
    every: Annotated[str | None, typer.Option(metavar="TIME", help="From 1h to 366d. [1d]")] = None,
    keep: Annotated[
        int | None,
        typer.Option(min=0, metavar="CREDITS", help="Never paid out. [1000; of the treasury 0]"),
    ] = None,
    share: Annotated[
        str | None,
        typer.Option(
            "--share", metavar="SHARE", help="The most of what lies beyond --keep. [100%]"
        ),
    ] = None,
    treasury: Annotated[
        bool, typer.Option("--treasury", help="As a member, propose that the treasury pays.")
    ] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Begin, change or end a recurring payment. A new one pays at once, a changed one when due.

    Options that you omit keep their values. --keep 0 and --share 100% lift the limits.

    \b
    Example:
      econode allowance set 12D3KooW... 2000 --every 1d
    """
    from msgspec.structs import asdict, replace

    from node.extras.rules import routes, schemas

    given = {"amount": amount} | ({} if keep is None else {"keep": keep})
    if share is not None:
        given["share_ppm"] = parse_percent(share)
    if given.get("share_ppm") == 0:
        raise typer.BadParameter("0% pays nothing; to end it, give 0 credits", param_hint="--share")
    if every is not None:
        given["every_ms"] = parse_duration(every, least_ms=DAY_MS // 24, most_ms=366 * DAY_MS)
    with open_client(home, committee) as client:
        paid = (x.terms for x in client.call(routes.SHOW).allowances if (not x.payer) == treasury)
        first = schemas.AllowanceOrder(peer, amount, keep=_KEPT * (not treasury))
        wanted = replace(next((terms for terms in paid if terms.to == peer), first), **given)
        change = schemas.AllowanceChange(**asdict(wanted))
        if treasury:
            _tell(client.call(routes.PROPOSE, schemas.RulesOrder({}, (change,))), json)
            return
        done = client.call(routes.ALLOW, change)
    show(done, json, lambda: render_pairs([("to", wanted.to), ("pays", _tell_terms(wanted))]))


@allowance.command("list")
def _list(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """List the allowances that you pay or get, and the treasury's.

    \b
    Example:
      econode allowance list
    """
    from node.extras.rules import routes

    with open_client(home, committee) as client:
        found = client.call(routes.SHOW)
    treasury = f"treasury (has {found.treasury})"
    rows = [
        (x.payer or treasury, x.terms.to, tell_day(x.due_ms), _tell_terms(x.terms))
        for x in found.allowances
    ]
    show(found.allowances, json, lambda: render_table(("from", "to", "next", "pays"), rows))


def _tell(proposal: RulesProposal, json: bool) -> None:
    show(proposal, json, lambda: _render(proposal))
    if proposal.members and not proposal.in_force:
        hint(f"other members run: econode rules consent {proposal.id[:16]}", json)


def _render(proposal: RulesProposal) -> list[str]:
    change = proposal.change
    waiting = f"{len(proposal.members)} of {proposal.needed} consents"
    paid = [("treasury", f"pays {x.to} {_tell_terms(x)}") for x in change.allowances]
    state = "in force" if proposal.in_force else waiting
    members = [("consents", each) for each in proposal.members]
    return render_pairs(
        [("proposal", proposal.id), *change.values.items(), *paid, ("state", state), *members]
    )


def _tell_terms(terms: AllowanceOrder) -> str:
    if not terms.amount:
        return "nothing any more"
    limit = f"at most {terms.share_ppm / 10_000:g}% of what exceeds {terms.keep}"
    return f"{terms.amount} every {render_duration(terms.every_ms)}, {limit}"


def register(root: typer.Typer) -> None:
    root.add_typer(rules, name="rules")
    root.add_typer(allowance, name="allowance")
