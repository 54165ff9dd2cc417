"""Declares the feature `seats` to the node."""

from node.feature import Feature
from node.features.seats.application import Application
from node.features.seats.book import FILE, FILE_BYTES_MAX, SeatBook
from node.features.seats.gate import Gate
from node.features.seats.handlers import SeatHandlers
from protocols.seats import AskSeat, TellSeat

FEATURE = Feature(
    handlers=SeatHandlers,
    per_node=(SeatBook, Gate, Application),
    messages={AskSeat: Gate, TellSeat: Application},
    files={FILE: FILE_BYTES_MAX},
)
