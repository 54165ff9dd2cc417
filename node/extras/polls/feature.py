"""Registers the services, the API handlers and the metrics for polls, in which accounts decide a
question by signed ballots.
"""

from node.extras.polls.handlers import PollHandlers
from node.extras.polls.representative import Representative
from node.extras.polls.service import PollService
from node.feature import Feature, Metric

FEATURE = Feature(
    handlers=PollHandlers,
    per_node=(PollService, Representative),
    metrics=(
        Metric("econode_ballots_waiting", "gauge", (), "Own ballots that are still published."),
        Metric("econode_ballots_carried_total", "counter", (), "Ballots carried as a member."),
    ),
    works_light=True,
)
