"""Declares the feature `seats` to the node."""

from node.feature import Feature
from node.features.joining.seats.application import Application
from node.features.joining.seats.book import SeatBook
from node.features.joining.seats.file import FILE, FILE_BYTES_MAX
from node.features.joining.seats.gate import Gate
from node.features.joining.seats.handlers import SeatHandlers
from node.features.joining.seats.readiness import Readiness
from node.features.joining.seats.removals import Removals
from node.features.joining.seats.steward import Steward
from node.features.joining.seats.veto import Veto
from protocols.seats import AskSeat, ShowReadiness, TellSeat

FEATURE = Feature(
    handlers=SeatHandlers,
    per_node=(SeatBook, Gate, Application, Readiness, Steward),
    per_committee=(Veto, Removals),
    messages={AskSeat: Gate, TellSeat: Application, ShowReadiness: Steward},
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "holds choices of the owner, and times of absence"},
)
