"""Keeps a model from answering without a picture, sound or file that it cannot read."""

from collections.abc import Collection

from node.models.chats import make_text
from node.models.nesting import Json
from node.models.schemas import ServedModel
from node.problem import Problem

_KINDS = {"image_url": "picture", "input_audio": "sound", "file": "file"}
_PARTS_BY_ABILITY = {"vision": "image_url", "audio": "input_audio"}


def list_unreadable(model: ServedModel) -> list[str]:
    """The types of a chat's parts that the model is known not to take."""
    unreadable = [] if model.engine == "unknown" else ["file"]
    if model.abilities is not None:
        unreadable += (x for name, x in _PARTS_BY_ABILITY.items() if name not in model.abilities)
    return unreadable


def _get_type(part: object) -> object:
    return part.get("type") if isinstance(part, dict) else None


def require_readable(parts: list[Json], unreadable: Collection[str]) -> list[Json]:
    """Raises Problem."""
    for part in parts:
        if isinstance(type_ := _get_type(part), str) and type_ in unreadable:
            detail = f"this model cannot read the attached {_KINDS[type_]}"
            detail += ": send text, or use another model"
            raise Problem("invalid-request", detail, where="messages")
    return parts


def replace_unreadable(parts: list[Json], unreadable: Collection[str]) -> list[Json]:
    """For a tool's result, since an error there would end the conversation."""
    note = make_text("[A picture or file that this model cannot read was left out.]")
    return [note if _get_type(part) in tuple(unreadable) else part for part in parts]


def screen_chat(chat: Json, unreadable: Collection[str]) -> None:
    """Refuse the user's unreadable parts, and replace those of tools. Raises Problem.

    The server rejects a chat of another shape.
    """
    messages = chat.get("messages")
    previous_role = None
    for message in messages if isinstance(messages, list) else ():
        if not isinstance(message, dict):
            continue
        if isinstance(parts := message.get("content"), list):
            of_tools = len(parts) if message.get("role") == "tool" else 0
            if previous_role == "tool" and not of_tools:  # `Chat` puts their media first here
                texts = (x for x, part in enumerate(parts) if _get_type(part) == "text")
                of_tools = next(texts, len(parts))
            require_readable(parts[of_tools:], unreadable)
            parts[:of_tools] = replace_unreadable(parts[:of_tools], unreadable)
        previous_role = message.get("role")
