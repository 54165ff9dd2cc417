"""Registers the parts of a node that handle the tasks that its user submits: the HTTP handlers, the
exchange of task logs, and the background jobs that send decryption keys for inputs, count votes on
results, keep unread results and explain failures."""

from node.feature import Feature
from node.features.tasks.tasks.agreements import TaskAgreements
from node.features.tasks.tasks.failures import Failures
from node.features.tasks.tasks.follow_ups import FollowUps
from node.features.tasks.tasks.handlers import TaskHandlers
from node.features.tasks.tasks.hurrier import Hurrier
from node.features.tasks.tasks.key_giver import KeyGiver
from node.features.tasks.tasks.pauses import Pauses
from node.features.tasks.tasks.planner import TaskPlanner
from node.features.tasks.tasks.run_reports import RunReports
from node.features.tasks.tasks.run_times import RunTimes
from node.features.tasks.tasks.submitter import TaskSubmitter
from node.features.tasks.tasks.unread import OpenedTasks, UnreadResults
from node.features.tasks.tasks.unread_store import FILE as UNREAD_FILE
from node.features.tasks.tasks.versions import make_lookup
from node.features.tasks.tasks.vote_counter import Teller
from node.replication.task_logs import TaskLogs
from protocols.task_logs import GiveTaskLog, WantTaskLog

FEATURE = Feature(
    handlers=TaskHandlers,
    per_node=(
        RunReports,
        lambda node: node.services[RunReports].links,
        lambda node: node.executor.hirers,
        make_lookup,
        UnreadResults,
    ),
    per_committee=(
        KeyGiver,
        Pauses,
        TaskAgreements,
        Teller,
        RunTimes,
        Hurrier,
        TaskSubmitter,
        FollowUps,
        TaskPlanner,
        OpenedTasks,
        lambda place: Failures(place, place.services[RunReports]),
    ),
    messages={WantTaskLog: TaskLogs, GiveTaskLog: TaskLogs},
    databases=(UNREAD_FILE,),
    on_cut={UNREAD_FILE: "a task of the ledger takes precedence, and replaces one with its id"},
    works_light=True,
)
