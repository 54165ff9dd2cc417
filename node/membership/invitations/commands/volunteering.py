"""Asks for and stores the owner's offer to help keep the ledger, that is, to volunteer for a seat
in the committee. `econode join` and `econode up` ask once."""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import ask_before_start, explain_question, is_attended
from node.commands.common import hint

if TYPE_CHECKING:
    from node.home.folder import Home

VolunteerOption = Annotated[
    bool | None,
    typer.Option(
        "--volunteer/--no-volunteer",
        help="Whether this machine is usually on, and may help to keep the ledger. It then applies"
        " for a seat in the committee, which it can get after a day of steady connection. [ask once"
        " on a terminal; otherwise no]",
        show_default=False,
    ),
]
_QUESTION = """
A network needs no single machine once four of them keep its ledger.
  When:  only after this one has run for a day without a break, and the members agree.
  Duty:  leave it running. To stop helping, at any time: econode member leave
  Cost:  {bond} of your credits become a deposit. They stay yours, and also cover sharing.
"""


def has_volunteered(home: Home) -> bool:
    """Whether the owner has offered to help keep the ledger. Raises Problem."""
    from node.membership.seats.file import read_seats

    request = read_seats(home).request
    return request is not None and request.is_volunteer


def record_volunteer_choice(home: Home, volunteer: bool | None, *, may_ask: bool) -> None:
    """Store the owner's choice in the home (the node's data directory); the node applies once it
    runs. The caller holds the home's lock. Raises Problem.
    """
    from msgspec.structs import replace

    from node.home.config_file import load_config
    from node.membership.seats.file import StoredSeatRequest, read_seats, write_seats

    genesis = home.load_genesis()
    is_light = load_config(home.config_path).network.light
    if volunteer and is_light:
        raise typer.BadParameter("a light node holds no ledger: omit --volunteer")
    if volunteer is None and not (may_ask and is_attended()):
        return
    seats = read_seats(home)
    needs_consent = bool(genesis.complete_parameters().seats_by_consent)
    if volunteer is None:
        is_founder = home.load_public_key() in genesis.get_member_keys()
        can_volunteer = needs_consent and not is_light and not is_founder
        if seats.has_asked_owner or seats.request or not can_volunteer:
            return
        explain_question(_QUESTION.format(bond=genesis.parameters.member_bond_min))
        question = "Is this machine usually on, and may it help to keep the ledger?"
        volunteer = ask_before_start(question, has_run=home.has_history())
        if volunteer is None:
            return
        if not volunteer:
            hint("to help later: econode up --volunteer", as_json=False)
    elif volunteer and not needs_consent:
        hint("this network began with open seats, which `econode member join` takes", as_json=False)
    elif not volunteer and home.has_history():
        hint(
            "this node no longer volunteers; a seat that it has ends by: econode member leave",
            as_json=False,
        )
    request = seats.request
    if request is None or request.is_volunteer:
        request = StoredSeatRequest(None, is_volunteer=True) if volunteer else None
    withdraws = not volunteer and home.has_history()
    write_seats(
        home, replace(seats, request=request, withdraws_offer=withdraws, has_asked_owner=True)
    )
