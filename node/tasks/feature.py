"""Registers the parts of a node that handle the tasks that its user submits: the HTTP handlers, the
exchange of task logs, and the background jobs that send decryption keys for inputs, count votes on
results, keep unread results and explain failures."""

from node.feature import Feature
from node.network.replication.task_logs import TaskLogs
from node.tasks.agreements import TaskAgreements
from node.tasks.failures import FailureInquiries
from node.tasks.follow_ups import FollowUps
from node.tasks.handlers import TaskHandlers
from node.tasks.hurrier import Hurrier
from node.tasks.key_giver import KeyGiver
from node.tasks.pauses import Pauses
from node.tasks.planner import TaskPlanner
from node.tasks.run_reports import RunReports
from node.tasks.run_times import RunTimes
from node.tasks.submitter import TaskSubmitter
from node.tasks.unread import OpenedTasks, UnreadResults
from node.tasks.unread_store import FILE as UNREAD_FILE
from node.tasks.versions import make_lookup
from node.tasks.vote_counter import Teller
from protocols.tasks.task_logs import GiveTaskLog, WantTaskLog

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
        lambda place: FailureInquiries(place, place.services[RunReports]),
    ),
    messages={WantTaskLog: TaskLogs, GiveTaskLog: TaskLogs},
    databases=(UNREAD_FILE,),
    on_cut={UNREAD_FILE: "a task of the ledger takes precedence, and replaces one with its id"},
    works_light=True,
)
