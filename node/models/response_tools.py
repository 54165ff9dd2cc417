"""Converts the tools of OpenAI's Responses API into the plain functions of a chat request, and maps
the model's function calls back to those tools.

A Responses tool may be grouped in a namespace, or be a "custom" tool, which takes free text instead
of JSON arguments. Model servers know neither.
"""

from collections import Counter
from typing import Annotated, Any, NamedTuple

import msgspec

from node.models.chats import (
    convert,
    explain_unsupported_type,
    force_tool,
    make_tool,
)
from node.models.nesting import Json

_RUN_BY_CLIENT = ("function", "custom")
_TEXT_INPUT = {"type": "object", "properties": {"input": {"type": "string"}}, "required": ["input"]}
"""The parameters of the function that stands for a custom tool, which takes free text."""


class _Format(msgspec.Struct, frozen=True):
    definition: str = ""


class _Tool(msgspec.Struct, frozen=True):
    name: Annotated[str, msgspec.Meta(max_length=256)]  # bounded: it may be repeated
    description: str | None = None
    parameters: Json | None = None
    strict: bool | None = None
    format: _Format | None = None
    tools: list[Json] = []


class DeclaredTool(NamedTuple):
    """A tool as the client has declared it."""

    namespace: str | None
    name: str
    is_custom: bool = False


class RequestTools:
    """The tools of one request, converted to `functions`. `skipped` names the tools that are left
    out because only OpenAI can run them, such as its web search. Raises Problem.
    """

    def __init__(self, declared: list[Json]) -> None:
        self.skipped: list[str] = []
        flattened = self._flatten(declared, None)
        name_counts = Counter(origin.name for origin, _, _ in flattened)
        self.functions: list[Json] = []
        self._origins: dict[str, DeclaredTool] = {}
        self._names: dict[tuple[str | None, str], str] = {}
        for origin, tool, description in flattened:
            needs_prefix = origin.namespace is not None and name_counts[origin.name] > 1
            name = f"{origin.namespace}__{origin.name}" if needs_prefix else origin.name
            self._origins[name] = origin
            self._names[origin.namespace, origin.name] = name
            function = make_tool(
                name, description, _TEXT_INPUT if origin.is_custom else tool.parameters
            )
            if tool.strict is not None:
                function["function"]["strict"] = tool.strict
            self.functions.append(function)

    def _flatten(
        self, declared: list[Json], namespace: str | None
    ) -> list[tuple[DeclaredTool, _Tool, str]]:
        flattened = []
        for entry in declared:
            kind = entry.get("type")
            if kind == "namespace" and namespace is None:
                group = convert(entry, _Tool, "tools")
                flattened += self._flatten(group.tools, group.name)
            elif kind in _RUN_BY_CLIENT:
                tool = convert(entry, _Tool, "tools")
                origin = DeclaredTool(namespace, tool.name, kind == "custom")
                flattened.append((origin, tool, _describe(tool, namespace)))
            else:
                self.skipped.append(f"tools.{kind}")
        return flattened

    def get_name(self, namespace: str | None, name: str) -> str:
        """The name of the function that stands for a tool."""
        return self._names.get((namespace, name), name)

    def get_origin(self, name: str) -> DeclaredTool:
        """The tool that a function stands for."""
        return self._origins.get(name, DeclaredTool(None, name))

    def convert_choice(self, choice: str | Json | None) -> tuple[list[Json], Any]:
        """Convert the request's `tool_choice`. Returns the `tools` and the `tool_choice` for the
        chat request. Raises Problem.
        """
        if not isinstance(choice, dict):
            return self.functions, choice
        if choice.get("type") == "allowed_tools":
            allowed = convert(choice.get("tools"), list[Json], "tool_choice")
            names = {self._get_chosen_name(entry) for entry in allowed}
            functions = [tool for tool in self.functions if tool["function"]["name"] in names]
            return functions, choice.get("mode")
        if choice.get("type") not in _RUN_BY_CLIENT:
            raise explain_unsupported_type("function", choice.get("type"), "tool_choice")
        return force_tool(self.functions, self._get_chosen_name(choice))

    def _get_chosen_name(self, chosen: Json) -> str:
        namespace = chosen.get("namespace")
        return self.get_name(None if namespace is None else str(namespace), str(chosen.get("name")))


def _describe(tool: _Tool, namespace: str | None) -> str:
    lines = [f"({namespace})" if namespace else "", tool.description or ""]
    if tool.format and tool.format.definition:
        lines.append(f"`input` follows this grammar:\n{tool.format.definition}")
    return " ".join(filter(None, lines))
