"""Declares the feature `pythons` to the node."""

from node.feature import Feature
from node.functions.pythons.service import OtherPythons

FEATURE = Feature(per_node=(OtherPythons,), works_light=True)
