"""Registers the feature `wishes`: public requests for capabilities that lack sellers."""

from node.feature import Feature
from node.features.tasks.wishes.board import Board
from node.features.tasks.wishes.handlers import WishHandlers
from node.features.tasks.wishes.on_demand import OnDemand
from node.features.tasks.wishes.wisher import Wisher

FEATURE = Feature(
    handlers=WishHandlers, per_node=(Wisher, OnDemand), per_committee=(Board,), works_light=True
)
