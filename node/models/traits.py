"""Reads a model's quantisation, digest and abilities from what its server says about it."""

import re
from typing import Any, get_args

from msgspec.structs import replace

from node.models.schemas import Ability, ServedModel

# Matches the Q4_K_M in "qwen3-8b-Q4_K_M.gguf".
_QUANTIZATION_IN_FILE_NAME = re.compile(
    r"[-_.]([IT]?Q\d(?:_[A-Z0-9]{1,3})*|B?F16|F32|MXFP4)(?=[-.])", re.IGNORECASE
)
_LLAMACPP_DEFAULT_SLOTS = 4


def is_in_cloud(id_: str, tag: Any) -> bool:
    """Whether Ollama forwards the model to another host. `tag` is its entry in /api/tags."""
    return bool(_get_nested(tag, "remote_host")) or bool(re.search(r":(\S+-)?cloud$", id_))


def describe_at_ollama(model: ServedModel, tag: Any, capabilities: Any) -> ServedModel:
    return replace(
        model,
        engine="ollama",
        quantization=_match_or_empty(
            r"[A-Za-z0-9_.-]{1,32}", _get_nested(tag, "details", "quantization_level")
        ),
        digest=_match_or_empty(r"[0-9a-f]{64}", _get_nested(tag, "digest")),
        abilities=_list_known_abilities(capabilities) if isinstance(capabilities, list) else None,
    )


def describe_at_llamacpp(model: ServedModel, properties: Any) -> ServedModel:
    """llama.cpp reports no digest. The quantisation is read from the model's file name."""
    file_name = str(_get_nested(properties, "model_path") or model.id).rpartition("/")[2]
    matches = _QUANTIZATION_IN_FILE_NAME.findall(file_name)
    abilities = None
    if isinstance(modalities := _get_nested(properties, "modalities"), dict):
        has_tools = _get_nested(properties, "chat_template_caps", "supports_tools") is not False
        abilities = _list_known_abilities(
            [
                ability
                for ability, is_supported in (modalities | {"tools": has_tools}).items()
                if is_supported
            ]
        )
    quantization = matches[-1].upper()[:32] if matches else ""
    return replace(model, engine="llamacpp", quantization=quantization, abilities=abilities)


def may_share_cache(entry: Any, properties: Any) -> bool:
    """Whether llama.cpp's slots may share one cache, as they do unless their number was given.

    Only a router shows the arguments, in a model's `entry` of its list. A single server with
    `--parallel 4` cannot be told from one with the defaults.
    """
    arguments = _get_nested(entry, "status", "args")
    if not isinstance(arguments, list):
        return bool(_get_nested(properties, "total_slots") == _LLAMACPP_DEFAULT_SLOTS)
    has_slot_count = re.search(r" (--parallel|-np) \d", " ".join(map(str, arguments)))
    return not has_slot_count or "--kv-unified" in arguments or "-kvu" in arguments


def _list_known_abilities(names: list[Any]) -> tuple[Ability, ...]:
    return tuple(ability for ability in get_args(Ability) if ability in names)


def _match_or_empty(pattern: str, value: Any) -> str:
    is_valid = isinstance(value, str) and value != "unknown" and re.fullmatch(pattern, value)
    return str(value) if is_valid else ""


def _get_nested(value: Any, *keys: str) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value
