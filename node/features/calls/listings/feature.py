"""Declares the feature `listings` to the node."""

from node.feature import Feature
from node.features.calls.listings.service import Listings
from node.features.calls.listings.writer import ListingWriter

FEATURE = Feature(per_node=(Listings, ListingWriter), works_light=True)
