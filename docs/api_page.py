"""docs/reference/api.md out of the OpenAPI document of the local API."""

import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

HEAD = """\
# API reference

Written by `docs/generate.py` from the API's OpenAPI document; do not edit. A running node serves
that document at `/openapi.json`. [Use the HTTP API](local-api.md) explains how to use the API: the
token, idempotency keys, pages, event streams, limits, proofs.

Each operation names the token that it needs: none, one that may `read`, `trade` or `operate`, or
the `owner`'s in `api.token`. Where it says `models`, a token that may `trade` also works. Bytes are
`application/octet-stream`.

Every failure is `application/problem+json` (a `ProblemDocument`). Any operation can fail with 400,
413, 414, 421, 429, 500 or 503, and one that needs a token also with 401 or 403. An operation lists
only its further [statuses](#statuses-of-problems).
"""
_COMMON_STATUSES = {"200", "400", "401", "403", "413", "414", "421", "429", "500", "503"}
_SHARED_USES_MIN = 10
"""A parameter that this many operations have in the same form is described only once."""
_PARAMETERS_HEAD = "| parameter | in | type | default | meaning |\n|---|---|---|---|---|"
JSON, PROBLEM = "application/json", "application/problem+json"


def render(document: dict[str, Any]) -> str:
    """The page: an overview, each operation, the statuses, the structs."""
    operations = [
        (method.upper(), path, operation)
        for path, item in document["paths"].items()
        for method, operation in item.items()
    ]
    operations.sort(key=lambda each: (each[1], each[0]))
    parts = [HEAD, "## Overview\n\n| operation | what |\n|---|---|"]
    parts += [
        f"| [`{method} {path}`](#{_make_anchor(method, path)}) | {_get_summary(operation)} |"
        for method, path, operation in operations
    ]
    uses = Counter(row for *_, operation in operations for row in _render_parameters(operation))
    shared = sorted(row for row, count in uses.items() if count >= _SHARED_USES_MIN)
    parts += ["\n## Shared parameters\n", _PARAMETERS_HEAD, *shared, "\n## Operations\n"]
    for method, path, operation in operations:
        parts += _render_operation(method, path, operation, shared)
    parts += _render_statuses(operations)
    parts += _render_structs(document["components"]["schemas"])
    return "\n".join(parts) + "\n"


def _make_anchor(method: str, path: str) -> str:
    return re.sub("[^a-z0-9 _-]", "", f"{method} {path}".lower()).replace(" ", "-")


def _get_summary(operation: dict[str, Any]) -> str:
    text = " ".join(operation.get("description", "").split())
    return text.split(". ")[0].split("; ")[0].rstrip(".").replace("|", "\\|")


def _render_description(described: dict[str, Any]) -> str:
    """Render an operation's or a schema's description, one line for each paragraph or list item."""
    blocks = []
    for paragraph in re.split(r"\n\s*\n", described.get("description", "")):
        text, *items = re.split(r"(?m)^ *(?=- )", paragraph)
        blocks.append(" ".join(text.split()))
        blocks.append("\n".join(" ".join(item.split()) for item in items))
    return "\n\n".join(filter(None, blocks)) + "\n"


def _render_operation(
    method: str, path: str, operation: dict[str, Any], shared: list[str]
) -> Iterator[str]:
    yield f"### {method} {path}\n"
    yield _render_description(operation)
    rows = _render_parameters(operation)
    if own := [row for row in rows if row not in shared]:
        yield from (_PARAMETERS_HEAD, *own, "")
    right = operation["x-right"]
    facts = ["Token: none." if right == "anyone" else f"Token: `{right}`."]
    if names := [f"`{name}`" for row, name in rows.items() if row in shared]:
        facts.append(f"[Parameters](#shared-parameters): {', '.join(names)}.")
    if body := operation.get("requestBody"):
        facts.append(f"Body: {_name_content(body['content'])}.")
    facts.append(f"Response: {_name_content(operation['responses']['200']['content'])}.")
    if statuses := sorted(set(operation["responses"]) - _COMMON_STATUSES):
        facts.append(f"Problems: {', '.join(statuses)}.")
    yield " ".join(facts) + "\n"


def _render_parameters(operation: dict[str, Any]) -> dict[str, str]:
    """The table rows of an operation's parameters, each with its parameter's name."""
    rows = {}
    for each in operation.get("parameters", ()):
        if each["in"] != "header":
            name, kind = each["name"], _name_kind(each["schema"])
            default = "required" if each.get("required") else _get_default(each["schema"])
            meaning = each.get("description", "").replace("|", "\\|")
            rows[f"| `{name}` | {each['in']} | {kind} | {default} | {meaning} |"] = name
    return rows


def _get_default(schema: dict[str, Any]) -> str:
    default = schema.get("default")
    return "" if default is None else f"`{str(default).lower() if default is False else default}`"


def _name_content(content: dict[str, Any]) -> str:
    return ", or ".join(
        _name_kind(item["schema"]) if media == JSON else f"`{media}`"
        for media, item in content.items()
        if media != PROBLEM
    )


def _name_kind(schema: dict[str, Any]) -> str:
    """A schema in a few words."""
    if "$ref" in schema:
        name = schema["$ref"].rsplit("/", 1)[1]
        return f"[{name}](#{name.lower()})"
    if "anyOf" in schema:
        return " or ".join(_name_kind(each) for each in schema["anyOf"])
    if "enum" in schema:
        return " ".join(f"`{value}`" for value in schema["enum"])
    if schema.get("type") == "array":
        return f"list of {_name_kind(schema.get('items') or {})}"
    bounds = [
        f"{name} {schema[key]}"
        for key, name in (
            ("minimum", "≥"),
            ("maximum", "≤"),
            ("maxLength", "length ≤"),
            ("pattern", "like"),
        )
        if key in schema
    ]
    words = [str(schema.get("type", "any")), *(f"`{each}`" for each in bounds)]
    return " ".join(words).replace("|", "\\|")


def _render_statuses(operations: list[tuple[str, str, dict[str, Any]]]) -> Iterator[str]:
    found = {
        status: answer["description"]
        for _, _, operation in operations
        for status, answer in operation["responses"].items()
        if PROBLEM in answer.get("content", {})
    }
    yield "## Statuses of problems\n\n| status | meaning |\n|---|---|"
    yield from (f"| {status} | {text} |" for status, text in sorted(found.items()))
    yield ""


def _render_structs(schemas: dict[str, Any]) -> Iterator[str]:
    yield "## Structs\n\nThe requests and responses, then the facts of a committee's log.\n"
    facts = {name for name in schemas if name.startswith("Fact")}
    for name in [*sorted(set(schemas) - facts), *sorted(facts)]:
        schema = schemas[name]
        yield f"### {name}\n"
        yield _render_description(schema)
        if "oneOf" in schema:
            kinds = schema["discriminator"]["mapping"]
            yield ", ".join(
                f"[`{kind}`](#{ref.rsplit('/', 1)[1].lower()})" for kind, ref in kinds.items()
            )
            yield ""
            continue
        yield "| field | type |\n|---|---|"
        required = set(schema.get("required", ()))
        for field, kind in schema.get("properties", {}).items():
            told = f"`{kind['const']}`" if "const" in kind else _name_kind(kind)
            yield f"| `{field}`{'' if field in required else ' (optional)'} | {told} |"
        yield ""
