"""Declares the feature `ratings` to the node."""

from node.calls.ratings.service import Ratings
from node.feature import Feature
from node.services.direct_scores import DirectScores

FEATURE = Feature(per_node=(DirectScores, Ratings), works_light=True)
