"""Declares the feature `jobs` to the node."""

from node.feature import Feature
from node.tasks.jobs.handlers import JobHandlers
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import FILE

FEATURE = Feature(
    handlers=JobHandlers, per_node=(Jobs,), databases=(FILE,), on_cut={FILE: Jobs}, works_light=True
)
