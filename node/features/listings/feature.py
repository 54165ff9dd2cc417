"""Declares the feature `listings` to the node."""

from node.feature import Feature
from node.features.listings.service import Listings
from node.features.listings.writer import ListingWriter

FEATURE = Feature(per_node=(Listings, ListingWriter), works_light=True)
