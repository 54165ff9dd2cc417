"""Declares the HTTP endpoints for submitting, inspecting, accepting and cancelling tasks."""

from node.routes.route import Route
from node.schemas.task_options import TaskAnswer
from node.schemas.tasks import Task, TaskBatch, TaskPage, TasksSubmitted
from node.tasks import schemas

SUBMIT = Route(
    "POST",
    "/v1/tasks",
    TasksSubmitted,
    right="trade",
    repeat="adds",
    body=TaskBatch,
    body_bytes_max=1 << 20,
    light="market",
    is_frequent=True,
)
LIST = Route("GET", "/v1/tasks", TaskPage, right="read")
SHOW = Route("GET", "/v1/tasks/{prefix}", Task, right="read")
RESULT = Route(
    "GET", "/v1/tasks/{prefix}/result", bytes, right="read", problems=(409,), is_frequent=True
)
LOGS = Route("GET", "/v1/tasks/{prefix}/logs", schemas.TaskLog, right="read", problems=(409,))
ANSWER = Route(
    "POST",
    "/v1/tasks/{prefix}/answer",
    Task,
    right="trade",
    repeat="harmless",
    body=TaskAnswer,
    is_frequent=True,
)
RATE = Route(
    "POST",
    "/v1/ratings",
    schemas.Rated,
    right="trade",
    repeat="harmless",
    replay="never",
    body=schemas.RatingOrder,
    problems=(404, 409),
    is_frequent=True,
)
CANCEL = Route("POST", "/v1/tasks/{prefix}/cancel", Task, right="trade", repeat="harmless")
REJECTIONS = Route(
    "GET", "/v1/tasks/{prefix}/rejections", schemas.Rejections, right="read", problems=(409,)
)
DISPUTE = Route("GET", "/v1/tasks/{prefix}/dispute", schemas.Dispute, right="read", problems=(409,))
DISPUTED_RESULT = Route(
    "GET", "/v1/tasks/{prefix}/dispute/result", bytes, right="read", problems=(409,)
)
ITEMS = Route("GET", "/v1/tasks/{prefix}/items", TaskPage, right="read", problems=(409,))
PACK_SIZE = Route("GET", "/v1/packs/size", schemas.PackSize, right="read", light="market")
HURRY = Route(
    "POST",
    "/v1/hurry",
    schemas.Hurried,
    right="trade",
    repeat="harmless",
    body=schemas.HurryOrder,
    light="market",
)
PLAN_TASKS = Route(
    "POST",
    "/v1/tasks/plan",
    schemas.TaskPlan,
    right="read",
    repeat="harmless",
    replay="never",
    body=schemas.TaskPlanOrder,
    light="market",
)
