"""Declares the feature `seats` to the node."""

from node.feature import Feature
from node.membership.seats.application import SeatApplication
from node.membership.seats.book import SeatBook
from node.membership.seats.file import FILE, FILE_BYTES_MAX
from node.membership.seats.gate import SeatGate
from node.membership.seats.handlers import SeatHandlers
from node.membership.seats.readiness import Readiness
from node.membership.seats.removals import Removals
from node.membership.seats.steward import Steward
from node.membership.seats.veto import Veto
from protocols.membership.seats import AskSeat, ShowReadiness, TellSeat

FEATURE = Feature(
    handlers=SeatHandlers,
    per_node=(SeatBook, SeatGate, SeatApplication, Readiness, Steward),
    per_committee=(Veto, Removals),
    messages={AskSeat: SeatGate, TellSeat: SeatApplication, ShowReadiness: Steward},
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "holds choices of the owner, and times of absence"},
)
