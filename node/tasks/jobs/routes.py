"""Routes of the local API for jobs."""

from econode.schemas.jobs import JobOrder, JobPage, JobReport, JobShown, JobTasks
from node.routes.route import Route

OPEN = Route(
    "POST", "/v1/jobs", JobShown, right="trade", repeat="harmless", replay="never", body=JobOrder
)
REPORT = Route(
    "PUT", "/v1/jobs", JobShown, right="trade", repeat="harmless", replay="never", body=JobReport
)
LIST = Route("GET", "/v1/jobs", JobPage, right="read")
SHOW = Route("GET", "/v1/jobs/{prefix}", JobShown, right="read")
TASKS = Route("GET", "/v1/jobs/{prefix}/tasks", JobTasks, right="read")
CANCEL = Route("POST", "/v1/jobs/{prefix}/cancel", JobShown, right="trade", repeat="harmless")
