"""Writes the settings by which agents and chat pages call a node's models, for `token new`."""

import json
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Literal

AgentName = Literal["codex", "claude-code", "opencode", "open-webui"]
_DEFAULT_OUTPUT_TOKENS = 32_000


@dataclass(frozen=True, slots=True)
class ModelEndpoint:
    """A node's URL without a path, a token, and a model with its context length, if known."""

    url: str
    secret: str
    model: str
    context: int | None


@dataclass(frozen=True, slots=True)
class ModelClient:
    """A client of models: how its settings are written, and where they go."""

    render: Callable[[ModelEndpoint], str]
    advice: str
    needs_model: bool = True


def _compute_output_reserve(context: int) -> int:
    """The tokens to reserve for an answer: the default, or a quarter of a small context."""
    return min(_DEFAULT_OUTPUT_TOKENS, context // 4)


def _render_codex(access: ModelEndpoint) -> str:
    lines = [f"model = {json.dumps(access.model)}", 'model_provider = "econode"']
    if context := access.context:
        lines.append(f"model_context_window = {context}")
        lines.append(
            f"model_auto_compact_token_limit = {context - _compute_output_reserve(context)}"
        )
    lines += [
        "",
        "[model_providers.econode]",
        'name = "Econode"',
        f'base_url = "{access.url}/v1"',
        'wire_api = "responses"',
        f'http_headers = {{ Authorization = "Bearer {access.secret}" }}',
    ]
    return "\n".join(lines)


def _render_claude_code(access: ModelEndpoint) -> str:
    values = {
        "ANTHROPIC_BASE_URL": access.url,
        "ANTHROPIC_AUTH_TOKEN": access.secret,
        "ANTHROPIC_MODEL": access.model,
    }
    for size in ("OPUS", "SONNET", "HAIKU"):
        values[f"ANTHROPIC_DEFAULT_{size}_MODEL"] = access.model
    if access.context:
        values["CLAUDE_CODE_MAX_CONTEXT_TOKENS"] = str(access.context)
        values["CLAUDE_CODE_MAX_OUTPUT_TOKENS"] = str(_compute_output_reserve(access.context))
    return "\n".join(f"export {name}={shlex.quote(value)}" for name, value in values.items())


def _render_opencode(access: ModelEndpoint) -> str:
    model: dict[str, object] = {"name": access.model}
    if access.context:
        model["limit"] = {
            "context": access.context,
            "output": _compute_output_reserve(access.context),
        }
    provider = {
        "npm": "@ai-sdk/openai-compatible",
        "name": "Econode",
        "options": {"baseURL": f"{access.url}/v1", "apiKey": access.secret},
        "models": {access.model: model},
    }
    settings = {"model": f"econode/{access.model}", "provider": {"econode": provider}}
    return json.dumps(settings, indent=2)


def _render_open_webui(access: ModelEndpoint) -> str:
    lines = [f"OPENAI_API_BASE_URL={access.url}/v1", f"OPENAI_API_KEY={access.secret}"]
    if access.model:
        lines.append(f"DEFAULT_MODELS={access.model}")
    return "\n".join(lines)


AGENTS: Mapping[AgentName, ModelClient] = {
    "codex": ModelClient(
        _render_codex, "put this into ~/.codex/config.toml, before its first table"
    ),
    "claude-code": ModelClient(_render_claude_code, "run this in the shell that starts claude"),
    "opencode": ModelClient(_render_opencode, "put this into ~/.config/opencode/opencode.json"),
    "open-webui": ModelClient(
        _render_open_webui,
        "set these for Open WebUI's first start; later, enter them in its settings, Connections",
        needs_model=False,
    ),
}
