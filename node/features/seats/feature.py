"""Declares the feature `seats` to the node."""

from node.feature import Feature
from node.features.seats.application import Application
from node.features.seats.book import SeatBook
from node.features.seats.file import FILE, FILE_BYTES_MAX
from node.features.seats.gate import Gate
from node.features.seats.handlers import SeatHandlers
from node.features.seats.readiness import Readiness
from node.features.seats.removals import Removals
from node.features.seats.steward import Steward
from node.features.seats.veto import Veto
from protocols.seats import AskSeat, ShowReadiness, TellSeat

FEATURE = Feature(
    handlers=SeatHandlers,
    per_node=(SeatBook, Gate, Application, Readiness, Steward),
    per_committee=(Veto, Removals),
    messages={AskSeat: Gate, TellSeat: Application, ShowReadiness: Steward},
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "holds choices of the owner, and times of absence"},
)
