"""Converts between a sold A2A agent and its capability: card, message and result."""

import re
from contextlib import suppress
from uuid import uuid4

import httpx
from a2a.types import a2a_pb2 as a2a
from google.protobuf.json_format import ParseDict, SerializeToJsonError
from google.protobuf.struct_pb2 import Value

from econode.agents.calling import RunFailed, make_output_failure
from econode.formats.json_values import MARK, decode_value, is_value
from econode.gateways.a2a_forms import BYTES, JSON, encode_parts
from econode.gateways.json_limits import DEPTH_MAX, read_value

BINDINGS = ["JSONRPC", "HTTP+JSON"]
_NAME_CHARS = 64
_SPECIFICATION_CHARS = 8_192


def name_agent(card: a2a.AgentCard) -> str:
    """Derive a capability's name from the card: `Hello World Agent` becomes `hello-world-agent`."""
    return "-".join(re.findall(r"[a-z0-9]+", card.name.lower()))[:_NAME_CHARS].rstrip("-")


def describe_agent(card: a2a.AgentCard) -> str:
    """Return the card's description as one line, so that it cannot pass for a line of schemas."""
    return " ".join(card.description.split())[:_SPECIFICATION_CHARS]


def takes_text(card: a2a.AgentCard) -> bool:
    modes = [*card.default_input_modes, *(x for skill in card.skills for x in skill.input_modes)]
    return not modes or any(mode.startswith(("text", "*")) for mode in modes)


def gives_only_text(card: a2a.AgentCard) -> bool:
    modes = [*card.default_output_modes, *(x for skill in card.skills for x in skill.output_modes)]
    return all(mode.startswith("text") for mode in modes)


def pin_interfaces(card: a2a.AgentCard, origin: httpx.URL) -> list[str]:
    """Move the card's HTTP interfaces to the scheme, host and port of `origin`, and drop the rest.
    Returns the URLs that the card named, if none was at that host and port.

    So no card can send inputs or the owner's token elsewhere. Cards often name an address that is
    not the owner's way to the agent, such as 0.0.0.0, or a port inside a container.
    """
    usable = [
        (interface, httpx.URL(interface.url))
        for interface in card.supported_interfaces
        if interface.protocol_binding in BINDINGS
    ]
    at_port = [(interface, url) for interface, url in usable if url.port == origin.port]
    pinned = [
        a2a.AgentInterface(
            url=str(origin.copy_with(raw_path=b"/" + url.raw_path.lstrip(b"/"))),
            protocol_binding=interface.protocol_binding,
            protocol_version=interface.protocol_version,
            tenant=interface.tenant,
        )
        for interface, url in at_port or usable
    ]
    card.ClearField("supported_interfaces")
    card.supported_interfaces.extend(pinned)
    if any(url.host == origin.host for _, url in at_port):
        return []
    return sorted({str(url) for _, url in usable})


def make_message(card: a2a.AgentCard, data: bytes) -> a2a.Message:
    """Convert a task's input to a message of one part. Raises RunFailed.

    The message names no context, so that no buyer reaches another's conversation.
    """
    return a2a.Message(message_id=str(uuid4()), role=a2a.ROLE_USER, parts=[_make_part(card, data)])


def _make_part(card: a2a.AgentCard, data: bytes) -> a2a.Part:
    # An agent that takes no text gets JSON as a value even without the mark, as from a file.
    marked = data if is_value(data) or takes_text(card) else data + MARK
    value = decode_value(marked)
    if isinstance(value, bytes):
        return a2a.Part(raw=data, media_type=BYTES)
    if isinstance(value, str) and value.encode(errors="replace") == marked:
        return a2a.Part(text=data.decode())
    with suppress(ValueError):
        value = read_value(marked)
        if isinstance(value, str):
            return a2a.Part(text=value)
        return a2a.Part(data=ParseDict(value, Value()), media_type=JSON)
    detail = (
        "A2A cannot carry the input: expected valid Unicode, finite numbers, integers up to 2^53"
        f" and at most {DEPTH_MAX} levels"
    )
    raise RunFailed("crashed", detail, rejection="invalid arguments")


def _continues(last: a2a.Part, part: a2a.Part) -> bool:
    return last.HasField("text") and part.HasField("text") and part.filename in ("", last.filename)


class AgentAnswer:
    """The agent's answer to one message, assembled from its events.

    `status` is that of the agent's task. A plain message as the reply counts as a completed task.
    """

    def __init__(self, bytes_max: int) -> None:
        self.task_id = ""
        self.status = a2a.TaskStatus()
        self.is_chunked = False
        """Whether the agent has appended to an artifact."""
        self._bytes_max = bytes_max
        self._artifacts: dict[str | int, list[a2a.Part]] = {}
        self._sizes: dict[str | int, int] = {}

    def add(self, event: a2a.StreamResponse) -> None:
        """Apply an event. Raises RunFailed if the result has grown too large."""
        match event.WhichOneof("payload"):
            case "message":
                state = self.status.state if self.task_id else a2a.TASK_STATE_COMPLETED
                self.status = a2a.TaskStatus(state=state, message=event.message)
            case "task":
                self.task_id, self.status = event.task.id, event.task.status
                if event.task.artifacts:
                    self._artifacts, self._sizes = {}, {}
                for index, artifact in enumerate(event.task.artifacts):
                    is_unique = artifact.artifact_id not in self._artifacts
                    self._store(artifact.artifact_id if is_unique else index, artifact, False)
            case "status_update":
                self.task_id, self.status = event.status_update.task_id, event.status_update.status
            case "artifact_update":
                update = event.artifact_update
                self.task_id = update.task_id
                self.is_chunked |= update.append
                self._store(update.artifact.artifact_id, update.artifact, update.append)

    def _store(self, key: str | int, artifact: a2a.Artifact, append: bool) -> None:
        if not append or key not in self._artifacts:
            self._artifacts[key], self._sizes[key] = [], 0
        parts = self._artifacts[key]
        for part in artifact.parts:
            # A stored task does not show where its chunks began, so adjacent texts always merge.
            if parts and _continues(parts[-1], part):
                parts[-1].text += part.text
            else:
                parts.append(a2a.Part())
                parts[-1].CopyFrom(part)
            # A lower bound, which only keeps an endless stream from filling the memory.
            self._sizes[key] += len(part.text) + len(part.raw) + len(part.url)
            self._sizes[key] += part.data.ByteSize() // 16
        if sum(self._sizes.values()) > self._bytes_max:
            raise make_output_failure(None, self._bytes_max)

    def get_leading_text(self) -> str:
        """The first artifact's text so far; empty once the result is more than text."""
        parts = self._list_parts()
        return parts[0].text if parts and all(part.HasField("text") for part in parts) else ""

    def get_status_text(self) -> str:
        return "\n".join(part.text for part in self.status.message.parts if part.text)

    def encode_result(self) -> bytes:
        """Return the artifacts of a completed task, or else its last message. Raises RunFailed."""
        parts = self._list_parts() or list(self.status.message.parts)
        if not parts:
            raise RunFailed("crashed", "the agent completed its task with no artifact or message")
        try:
            return encode_parts(parts)
        except (ValueError, TypeError, SerializeToJsonError) as error:
            raise RunFailed("crashed", f"the agent's answer is malformed: {error}") from None

    def _list_parts(self) -> list[a2a.Part]:
        return [part for parts in self._artifacts.values() for part in parts]
