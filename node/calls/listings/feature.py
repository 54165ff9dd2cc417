"""Declares the feature `listings` to the node."""

from node.calls.listings.service import Listings
from node.calls.listings.writer import ListingWriter
from node.feature import Feature

FEATURE = Feature(per_node=(Listings, ListingWriter), works_light=True)
