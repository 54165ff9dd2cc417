"""Declares the feature `queue` to the node."""

from node.exec.queue.cover import RunCover
from node.exec.queue.pricing import Pricing
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import open_store
from node.exec.queue.streams import RunStreams
from node.feature import Feature

FEATURE = Feature(
    per_node=(open_store, HostedSales, Pricing, RunStreams, RunCover), works_light=True
)
