"""Registers the feature `wishes`: public requests for capabilities that lack sellers."""

from node.feature import Feature
from node.tasks.wishes.board import Board
from node.tasks.wishes.handlers import WishHandlers
from node.tasks.wishes.on_demand import OnDemand
from node.tasks.wishes.wisher import Wisher

FEATURE = Feature(
    handlers=WishHandlers, per_node=(Wisher, OnDemand), per_committee=(Board,), works_light=True
)
