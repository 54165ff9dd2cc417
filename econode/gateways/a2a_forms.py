"""Converts between the types of A2A (a protocol for AI agents) and the node's: messages, ids,
states, results, errors and the agent card.

The conversions are stateless: an A2A task id encodes both the node's task id and the A2A context.
"""

import json
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from a2a.types import a2a_pb2 as a2a
from a2a.utils.errors import (
    A2AError,
    ContentTypeNotSupportedError,
    InternalError,
    InvalidParamsError,
    TaskNotFoundError,
    UnsupportedOperationError,
)
from a2a.utils.proto_utils import validate_proto_required_fields
from google.protobuf.json_format import MessageToDict, ParseDict, SerializeToJsonError
from google.protobuf.struct_pb2 import Value
from pydantic import BaseModel, Field, ValidationError

from econode import responses
from econode.async_node import Document
from econode.errors import Error, Refused
from econode.formats.json_values import encode_value
from econode.formats.schema_line import Specified
from econode.gateways.json_limits import read_specification, read_value

EXTENSION = "urn:econode:a2a:work:1"
"""The metadata key that holds an `A2aOrder` in a message, and a receipt in an artifact."""
PROTOCOL_VERSION = "1.0"
SECONDS_MAX = 10**9
CONTEXT_CHARS = 16
"""The length of a context id that is generated because the client sent none."""
TEXT, BYTES, JSON = MEDIA_TYPES = ("text/plain", "application/octet-stream", "application/json")
_STATES: Mapping[str, a2a.TaskState] = {
    "opened": a2a.TASK_STATE_SUBMITTED,
    "bidding": a2a.TASK_STATE_SUBMITTED,
    "working": a2a.TASK_STATE_WORKING,
    "verifying": a2a.TASK_STATE_WORKING,
    "delivered": a2a.TASK_STATE_WORKING,
    "accepted": a2a.TASK_STATE_WORKING,
    "settled": a2a.TASK_STATE_COMPLETED,
    "failed": a2a.TASK_STATE_FAILED,
    "cancelled": a2a.TASK_STATE_CANCELED,
}
_ID = re.compile(r"([0-9a-f]{64})\.([A-Za-z0-9_-]+)")
"""An A2A task id: the node's task id, a dot, and the context in URL-safe base64."""


class A2aOrder(BaseModel, extra="forbid"):
    """The settings of a task requested over A2A: the kind of task (capability), its budget in
    credits and its deadline in seconds. The node chooses omitted values."""

    capability: str
    budget: int | None = None
    seconds: Annotated[float, Field(gt=0, le=SECONDS_MAX)] | None = None


@dataclass(frozen=True, slots=True)
class A2aTaskName:
    """A task's id on the node, paired with its A2A context (conversation). The task's A2A id
    encodes both, because the node stores no contexts."""

    task: str
    context: str

    @property
    def id(self) -> str:
        return f"{self.task}.{urlsafe_b64encode(self.context.encode()).decode().rstrip('=')}"


def make_name(task: str, context: str = "") -> A2aTaskName:
    """Pair a task's id with the id of its A2A conversation (context). If no context is given,
    derive a new one from the task's id."""
    return A2aTaskName(task, context or task[:CONTEXT_CHARS])


def read_name(id_: str) -> A2aTaskName:
    """Split an A2A task id into the node's task id and the A2A conversation's id. Raises
    TaskNotFoundError if the id is malformed."""
    match = _ID.fullmatch(id_)
    try:
        if match is None:
            raise ValueError(id_)
        task, context = match.groups()
        return A2aTaskName(task, urlsafe_b64decode(context + "==").decode())
    except ValueError:
        raise TaskNotFoundError(f"there is no A2A task with the id {id_[:100]!r}") from None


def read_states(status: a2a.TaskState) -> list[str]:
    """Return the node's task states that correspond to an A2A state; the list may be empty."""
    return [state for state, a2a_state in _STATES.items() if a2a_state == status]


def read_order(message: a2a.Message, usual: A2aOrder | None) -> tuple[A2aOrder, bytes]:
    """Extract a task's settings (an `A2aOrder`) and its input from an A2A message. `usual` gives
    the settings if the message has none.

    Raises A2AError for an invalid message.
    """
    validate_proto_required_fields(message)
    settings = MessageToDict(message.metadata).get(EXTENSION)
    if settings is None:
        if usual is None:
            raise InvalidParamsError(
                "the A2A message names no capability (the kind of task to run): its metadata needs"
                f" {EXTENSION!r} with a capability, which is the name of a skill on this agent's"
                " card; or the agent's operator can set a default with --capability"
            )
        return usual, _read_input(message.parts)
    try:
        order = A2aOrder.model_validate(settings)
    except ValidationError as error:
        problems = [
            {
                "field": ".".join(["message", "metadata", EXTENSION, *map(str, problem["loc"])]),
                "message": problem["msg"],
            }
            for problem in error.errors()
        ]
        detail = "; ".join(f"{problem['field']}: {problem['message']}" for problem in problems)
        raise InvalidParamsError(detail, {"errors": problems}) from None
    return order, _read_input(message.parts)


def _read_input(parts: Sequence[a2a.Part]) -> bytes:
    """Convert a message's parts to a task's input, without dropping any."""
    kinds = [part.WhichOneof("content") for part in parts]
    for kind in kinds:
        if kind not in ("text", "raw", "data"):
            raise ContentTypeNotSupportedError(
                f"send the input as text, raw or data, not as {kind or 'an empty part'}"
            )
    try:
        return encode_parts(parts)
    except (ValueError, TypeError, SerializeToJsonError) as error:
        raise InvalidParamsError(f"a data part is not JSON: {error}") from None


def encode_parts(parts: Sequence[a2a.Part]) -> bytes:
    """Convert parts to an input or a result. Raises ValueError, TypeError or SerializeToJsonError
    if a data part is not JSON."""
    kinds = [part.WhichOneof("content") for part in parts]
    if set(kinds) == {"text"}:
        return "\n".join(part.text for part in parts).encode()
    if kinds == ["raw"]:
        return parts[0].raw
    if kinds != ["data"]:
        return encode_value({"parts": [MessageToDict(part) for part in parts]})
    value: object = MessageToDict(parts[0].data)
    return value.encode() if isinstance(value, str) else encode_value(value)


def make_task(name: A2aTaskName, found: responses.Task, result: bytes | None) -> a2a.Task:
    """Build an A2A task from the node's status of the task (`found`) and its result, if any."""
    artifacts = [] if result is None else [make_artifact(found, result)]
    return a2a.Task(
        id=name.id, context_id=name.context, status=make_status(name, found), artifacts=artifacts
    )


def make_status(name: A2aTaskName, found: responses.Task) -> a2a.TaskStatus:
    """Convert the node's status of a task to an A2A task status. The attached message says why the
    task failed or is waiting, or otherwise names the task's state."""
    text = found["reason"] or found["waiting"] or found["state"]
    message = a2a.Message(
        message_id=f"{name.task}.{found['state']}",
        task_id=name.id,
        context_id=name.context,
        role=a2a.ROLE_AGENT,
        parts=[a2a.Part(text=text)],
    )
    status = a2a.TaskStatus(state=_STATES[found["state"]], message=message)
    if found["ended_ms"] is not None:
        status.timestamp.FromMilliseconds(found["ended_ms"])
    return status


def make_artifact(found: responses.Task, result: bytes) -> a2a.Artifact:
    """Wrap a task's result as an artifact, the A2A protocol's form of output. The metadata gives
    the task's id and price, the node that ran it, and whether the result was verified."""
    artifact = a2a.Artifact(
        artifact_id="result", name="result", parts=[_make_part(result)], extensions=[EXTENSION]
    )
    receipt = {"task": found["id"], "price": found["price"], "executor": found["executor"]}
    receipt["checked"] = bool(found.get("checked"))
    artifact.metadata.update({EXTENSION: receipt})
    return artifact


def _make_part(result: bytes) -> a2a.Part:
    with suppress(ValueError):
        return a2a.Part(data=ParseDict(read_value(result), Value()), media_type=JSON)
    try:
        return a2a.Part(text=result.decode(), media_type=TEXT)
    except UnicodeDecodeError:
        return a2a.Part(raw=result, media_type=BYTES)


def make_card(
    url: str, version: str, offered: Iterable[Document], usual: A2aOrder | None
) -> a2a.AgentCard:
    """Build the A2A agent card, which advertises one skill for each kind of task in `offered`."""
    bearer = a2a.HTTPAuthSecurityScheme(
        scheme="bearer", description="A token of this node: econode token new NAME --may trade"
    )
    extension = a2a.AgentExtension(
        uri=EXTENSION,
        description="In a message's metadata: the capability, budget and deadline. In an "
        "artifact's metadata: the receipt, with task, price and executor. In `schemas`: the JSON "
        "Schemas of input and result, by the skill's id.",
    )
    skills = []
    schemas = {}
    for capability in offered:
        specified = read_specification(capability.get("specification", ""))
        skills.append(_make_skill(capability, specified))
        sides = {"input": specified.input, "result": specified.result}
        if known := {side: schema for side, schema in sides.items() if schema is not None}:
            schemas[capability["id"]] = known
    extension.params.update({"order": A2aOrder.model_json_schema(), "schemas": schemas})
    usage = "Each message must name a capability"
    if usual is not None:
        extension.params.update({"default": usual.model_dump()})
        usage = (
            f"A plain message is the input of {usual.capability}, for up to {usual.budget} credits"
        )
    return a2a.AgentCard(
        name="Econode",
        description="Runs tasks on other people's agents, verifies results and pays in credits. "
        f"Others can read the input. {usage}: see the extension {EXTENSION}.",
        version=version,
        supported_interfaces=[
            a2a.AgentInterface(url=url, protocol_binding=binding, protocol_version=PROTOCOL_VERSION)
            for binding in ("JSONRPC", "HTTP+JSON")
        ],
        capabilities=a2a.AgentCapabilities(streaming=True, extensions=[extension]),
        security_schemes={"token": a2a.SecurityScheme(http_auth_security_scheme=bearer)},
        security_requirements=[a2a.SecurityRequirement(schemes={"token": a2a.StringList()})],
        default_input_modes=MEDIA_TYPES,
        default_output_modes=MEDIA_TYPES,
        skills=skills,
    )


def _make_skill(offered: Document, specified: Specified) -> a2a.AgentSkill:
    count = len(offered["agents"])
    description = f"{offered['name']}, version {offered['version']}; agents offering it: {count}"
    if specified.text:
        # Quoted, since a model may read the card, and a seller must not speak for this agent.
        quoted = json.dumps(specified.text, ensure_ascii=False)
        description += f". Its sellers describe it as {quoted}"
    return a2a.AgentSkill(
        id=offered["id"],
        name=offered["name"],
        description=description,
        tags=["work"],
        input_modes=[] if specified.input is None else [JSON, TEXT],
        output_modes=[] if specified.result is None else [JSON, TEXT],
    )


def explain(error: Error) -> A2AError:
    """Convert an error of the node or of the connection to the matching A2A error."""
    # Hide `where` and `remedy`, which are for the node's owner.
    if not isinstance(error, Refused) or error.status >= 500:
        advice = "try again later: messages with the same messageId take effect once"
        return InternalError(f"{error.detail}; {advice}", {"type": error.type})
    if error.type == "key-reused":
        detail = "this messageId was used for another message; use a new id for each message"
        return InvalidParamsError(detail, {"type": error.type})
    data = {"type": error.type, "where": error.where, "remedy": error.remedy}
    if error.status in (401, 403):  # the token lacks the right, or its spending limit is too low
        return UnsupportedOperationError(str(error), data)
    return InvalidParamsError(str(error), data)
