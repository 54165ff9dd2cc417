"""Writes config.toml, and loads it with the overrides from the environment and from flags.

The keys, types and defaults are defined in `node/home/config.py`.
"""

import difflib
import json
import os
import re
import textwrap
import tomllib
import typing
from collections.abc import Iterable, Mapping
from functools import cache, partial
from pathlib import Path
from typing import Any

import msgspec

from econode.text.quantities import Unclear
from node.home.config import NEW_HOME, CapabilityConfig, Config, Section, Sell, WantConfig
from node.home.config_calls import ModelServer
from node.home.config_checks import Place, check_config, check_machine, find_missing
from node.home.config_lines import Trail, find_line, find_lines
from node.home.config_untouched import drop_old_defaults
from node.home.config_values import read_raw, read_value
from node.home.given import PREFIX, VARIABLES
from node.home.own_strategies import list_missing_strategies
from node.problem import Problem
from node.text.files import find_typeset, read_text
from node.text.shell import describe_first_steps

CONFIG_BYTES_MAX = 256 * 1024
ENVIRONMENT_PREFIX = PREFIX
OTHER_VARIABLES = frozenset({"HOME", "TOKEN"}) | VARIABLES
"""Environment variables (without the prefix ECONODE_) that are not keys of config.toml."""
_PORT_PARTS = r"_PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?"
_KUBERNETES_VARIABLE = re.compile(
    rf"\w+(_SERVICE_HOST|_SERVICE_PORT(_\w+)?|{_PORT_PARTS})|SERVICE_\w+"
)
_SERVICE_URL = re.compile(r"(tcp|udp|sctp)://")
"""These match the variables that Kubernetes sets for each Service, which are not settings.

A Service named econode-api gives ECONODE_API_SERVICE_HOST, ECONODE_API_PORT=tcp://10.0.0.1:4711 and
others.
"""
_get_type_hints = cache(typing.get_type_hints)
_COMMENT_COLUMNS = 96
_INVALID = "invalid-config"
_TABLES: dict[str, type[Section]] = {
    "capability": CapabilityConfig,
    "want": WantConfig,
    "sell": Sell,
    "model_server": ModelServer,
}
"""The sections that may be repeated, as [[name]]."""
_FILE_ORIGIN = "file"


def render_config(overrides: Mapping[tuple[str, str], Any] | None = None) -> str:
    """The text of a new config.toml: every key with its description and its initial value.

    `overrides` holds other values by (section, key).
    """
    overrides = overrides or {}
    if ("agent", "price_base") in overrides:  # a flat price replaces the price by time
        overrides = {("agent", "price_per_run_second"): 0.0, **overrides}
    overrides = {**NEW_HOME, **overrides}
    lines = [
        "# Econode's configuration. Each key is listed with its description.",
        "# A flag (--set SECTION.KEY=VALUE) wins over the environment (ECONODE_SECTION_KEY),",
        "# which wins over this file.",
    ]
    for name, section in _get_sections().items():
        lines += ["", f"# {section.__doc__}", f"[{name}]"]
        tables = []
        for field in _get_fields(section).values():
            value = overrides.get((name, field.name), field.default)
            comment = textwrap.wrap(field.reason, _COMMENT_COLUMNS)
            if isinstance(value, dict):
                pairs = [f"{_to_toml(key)} = {_to_toml(item)}" for key, item in value.items()]
                tables += ["", *(f"# {line}" for line in comment), f"[{name}.{field.name}]", *pairs]
            else:
                lines += [*(f"# {line}" for line in comment), f"{field.name} = {_to_toml(value)}"]
        lines += tables
    for name, table in _TABLES.items():
        lines += ["", f"# {table.__doc__}", f"# [[{name}]]"]
        for field in _get_fields(table).values():
            value = "..." if field.default in (msgspec.NODEFAULT, None) else _to_toml(field.default)
            lines += [f"#   {line}" for line in textwrap.wrap(field.reason, _COMMENT_COLUMNS - 2)]
            lines += [f"# {field.name} = {value}"]
    return "\n".join(lines) + "\n"


def render_table(name: str, content: Section) -> str:
    """One [[name]] table, for the end of a config.toml."""
    fields = msgspec.to_builtins(content).items()
    lines = [f"{key} = {_to_toml(value)}" for key, value in fields if value is not None]
    return "\n".join(["", f"[[{name}]]", *lines, ""])


class ConfigSetting(msgspec.Struct, frozen=True):
    """A key's effective value, with its default and its description (`reason`).

    `origin` is `default`, the line of the file, the environment variable, or the flag.
    """

    name: str
    value: Any
    origin: str
    default: Any
    reason: str


def load_config(
    path: Path, environment: Mapping[str, str] | None = None, flags: Iterable[str] = ()
) -> Config:
    """The configuration of a file, the environment and `SECTION.KEY=VALUE` flags.

    Raises Problem naming the file, the key and the line, the variable or the flag at fault.
    """
    return _load(path, environment, flags)[0]


def load_runnable(
    path: Path, environment: Mapping[str, str] | None = None, flags: Iterable[str] = ()
) -> tuple[Config, list[Problem]]:
    """Load the configuration for a node on this machine, and list the capabilities that cannot run
    here, each as a Problem.

    Raises Problem as `load_config` does, and also for addresses that cannot be listened on.
    """
    config, _ = _load(path, environment, flags, checks_machine=True)
    return config, list_missing(path, config)


def list_missing(path: Path, config: Config) -> list[Problem]:
    """One Problem for each capability or strategy that needs something that this machine lacks."""
    text = _read(path)
    missing = [
        find_missing(item, path.parent, partial(_locate_capability, path, text, number))
        for number, item in enumerate(config.capability)
    ]
    missing += list_missing_strategies(config, path.parent, partial(_locate, path, text))
    return [problem for problem in missing if problem]


def load_settings(
    path: Path, environment: Mapping[str, str] | None = None, flags: Iterable[str] = ()
) -> list[ConfigSetting]:
    """Every key with its effective value and its origin, followed by the [[name]] tables.

    Raises Problem as `load_config` does.
    """
    config, origins = _load(path, environment, flags)
    settings = []
    lines = find_lines(_read(path))
    for name, section in _get_sections().items():
        values = getattr(config, name)
        for field in _get_fields(section).values():
            value = msgspec.to_builtins(getattr(values, field.name))
            origin = origins.get((name, field.name), "default")
            if origin == _FILE_ORIGIN:
                origin += f", line {lines[name, field.name]}"
            default = msgspec.to_builtins(field.default)
            settings.append(
                ConfigSetting(f"{name}.{field.name}", value, origin, default, field.reason)
            )
    for name in _TABLES:
        for number, item in enumerate(getattr(config, name), 1):
            line = lines.get((name, number - 1), lines.get((name,)))
            origin = f"{_FILE_ORIGIN}, line {line}"
            value = msgspec.to_builtins(item)
            settings.append(ConfigSetting(f"{name}[{number}]", value, origin, None, ""))
    return settings


def _load(
    path: Path,
    environment: Mapping[str, str] | None,
    flags: Iterable[str],
    checks_machine: bool = False,
) -> tuple[Config, dict[tuple[str, str], str]]:
    text = _read(path)
    values = parse_toml(path, text)

    def locate(trail: Trail) -> str:
        return _locate(path, text, trail)

    _check_keys(values, Config, (), locate)
    drop_old_defaults(values, text)
    _parse_values_in_place(values, locate)
    config = _convert(values, locate)
    origins: dict[Any, str] = {
        (section, key): _FILE_ORIGIN
        for section, keys in values.items()
        if isinstance(keys, dict)
        for key in keys
    }
    overrides = [*_read_environment(os.environ if environment is None else environment)]
    overrides += [_parse_flag(flag) for flag in flags]
    for section, key, raw, where in overrides:
        hint = _get_type_hints(_get_sections()[section])[key]
        override = {section: {key: read_raw(hint, raw)}}
        _parse_values_in_place(override, lambda _: where)  # noqa: B023 - called before `where` changes
        values.setdefault(section, {}).update(override[section])
        origins[section, key] = where
        config = _convert(values, lambda _: where)  # noqa: B023 - called before `where` changes

    def find_origin(trail: Trail) -> str:
        origin = origins.get(trail[:2], _FILE_ORIGIN)
        return locate(trail) if origin == _FILE_ORIGIN else origin

    check_config(config, find_origin)  # after all overrides: keys are checked against each other
    if checks_machine:
        check_machine(config, find_origin)
    return config, origins


class _Field(msgspec.Struct, frozen=True):
    name: str
    default: Any
    reason: str


def _get_sections() -> dict[str, type[Section]]:
    hints = _get_type_hints(Config)
    return {
        name: kind
        for name, kind in hints.items()
        if isinstance(kind, type) and issubclass(kind, Section)
    }


def _get_fields(section: type[Section]) -> dict[str, _Field]:
    hints = _get_type_hints(section, include_extras=True)
    fields = {}
    for field in msgspec.structs.fields(section):
        default = field.default
        if default is msgspec.NODEFAULT and field.default_factory is not msgspec.NODEFAULT:
            default = field.default_factory()
        reason = next(
            item.description
            for item in reversed(hints[field.name].__metadata__)
            if isinstance(item, msgspec.Meta) and item.description
        )
        fields[field.name] = _Field(field.name, default, reason)
    return fields


def _to_toml(value: Any) -> str:
    """Format a text, number, boolean or list as TOML, which spells them as JSON does."""
    return json.dumps(value, ensure_ascii=False)


def _read(path: Path) -> str:
    try:
        return read_text(path, CONFIG_BYTES_MAX)
    except FileNotFoundError:
        raise Problem(
            "no-home",
            f"there is no {path.name} in {path.parent}",
            where=str(path),
            remedy=describe_first_steps(path.parent),
        ) from None
    except OSError as error:
        raise Problem(
            "unreadable", f"cannot read the file: {error.strerror}", where=str(path)
        ) from None


def parse_toml(path: Path, text: str) -> dict[str, Any]:
    """The values in a file's text. Raises Problem, which names the line."""
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise _explain_syntax(path, text, str(error)) from None


def _explain_syntax(path: Path, text: str, message: str) -> Problem:
    """The Problem for a TOML syntax error, with its likely cause if one is recognized."""
    match = re.search(r"at line (\d+)", message)
    line = text.split("\n")[int(match[1]) - 1] if match else ""
    remedy = "correct that line; strings need quotation marks"
    if typographic_char := find_typeset(line):
        message += f": the line holds {typographic_char}"
        remedy = 'use plain spaces and straight quotation marks ("), with nothing around the text'
    elif re.search(r"=\s*(True|False)\b", line):
        remedy = "write true and false in lower case"
    elif message.startswith("Cannot declare"):
        remedy = "delete that line, and move the lines below it into the earlier table of its name"
    elif message.startswith("Cannot overwrite"):
        remedy = "the table has that key already; keep one of the two lines"
    where = f"{path}, line {match[1]}" if match else f"{path}, at its end"
    return Problem(
        _INVALID, f"{path.name} is not valid TOML: {message}", where=where, remedy=remedy
    )


def _parse_values_in_place(values: dict[str, Any], locate: Place) -> None:
    """Convert values such as "512 MiB" to their keys' types, in place. Raises Problem."""
    kinds: dict[str, type[Section]] = {**_get_sections(), **_TABLES}
    for section, content in values.items():
        hints = _get_type_hints(kinds[section])
        if isinstance(content, list):
            for number, table in enumerate(content):
                _parse_table_in_place(table, section, (section, number), hints, locate)
        else:
            _parse_table_in_place(content, section, (section,), hints, locate)


def _parse_table_in_place(
    table: Any, section: str, trail: Trail, hints: dict[str, Any], locate: Place
) -> None:
    if not isinstance(table, dict):
        return
    for key, value in table.items():
        name = f"{section}.{key}"
        key_path = (*trail, key)
        try:
            if isinstance(value, dict | list):
                for item in value if isinstance(value, dict) else range(len(value)):
                    key_path = (*trail, key, item)
                    value[item] = read_value(name, hints[key], value[item])
            else:
                table[key] = read_value(name, hints[key], value)
        except Unclear as error:
            raise Problem(
                _INVALID, f"{name}: {error}", where=locate(key_path), remedy=_describe_key(key_path)
            ) from None


def _check_keys(values: dict[str, Any], kind: Any, trail: Trail, locate: Place) -> None:
    """Refuse unknown keys, also inside sections, and suggest the nearest known one."""
    hints = _get_type_hints(kind)
    for key, value in values.items():
        key_path = (*trail, key)
        if key not in hints:
            raise Problem(
                _INVALID,
                f"unknown key {_format_trail(key_path)!r}",
                where=locate(key_path),
                remedy=f"{_suggest(key, hints)}valid keys: {', '.join(hints)}",
            )
        hint = hints[key]
        if isinstance(hint, type) and issubclass(hint, Section) and isinstance(value, dict):
            _check_keys(value, hint, key_path, locate)
        elif not trail and key in _TABLES and isinstance(value, list):
            for number, item in enumerate(value):
                if isinstance(item, dict):
                    _check_keys(item, _TABLES[key], (*key_path, number), locate)


def _suggest(name: str, known: Iterable[str]) -> str:
    closest = difflib.get_close_matches(name, list(known), n=1, cutoff=0.5)
    return f"did you mean {closest[0]!r}? " if closest else ""


def _convert(values: dict[str, Any], locate: Place) -> Config:
    try:
        return msgspec.convert(values, Config)
    except msgspec.ValidationError as error:
        message, _, path = str(error).partition(" - at `")
        trail = _parse_path(path.removesuffix("`"))
        raise Problem(
            _INVALID,
            f"{_format_trail(trail)}: {message}",
            where=locate(trail),
            remedy=_describe_key(trail),
        ) from None


def _describe_key(trail: Trail) -> str:
    """The description and the default of the key at `trail`, for an error message."""
    names = [part for part in trail if isinstance(part, str)]
    if len(names) < 2:
        return ""
    kinds: dict[str, type[Section]] = {**_get_sections(), **_TABLES}
    field = _get_fields(kinds[names[0]]).get(names[1]) if names[0] in kinds else None
    if field is None:
        return ""
    if field.default in (msgspec.NODEFAULT, None):
        return field.reason
    return f"{field.reason} Default: {_to_toml(field.default)}"


def _parse_path(path: str) -> Trail:
    """Parse a path in msgspec's errors, such as `$.capability[0].name`; `[...]` is skipped."""
    trail: list[str | int] = []
    for name, number in re.findall(r"\.(\w+)|\[(\d+)\]", path):
        trail.append(name if name else int(number))
    return tuple(trail)


def _format_trail(trail: Trail) -> str:
    text = ""
    for part in trail:
        if isinstance(part, int):
            text += f"[{part + 1}]"
        else:
            text += f".{part}" if text else part
    return text or "the file"


def _locate_capability(path: Path, text: str, number: int, key: str) -> str:
    return _locate(path, text, ("capability", number, key))


def _locate(path: Path, text: str, trail: Trail) -> str:
    line = find_line(text, trail)
    return f"{path}, line {line}" if line else str(path)


def _read_environment(environment: Mapping[str, str]) -> Iterable[tuple[str, str, str, str]]:
    sections = _get_sections()
    known = {f"{name}_{key}".upper() for name in sections for key in _get_fields(sections[name])}
    for name in sorted(environment):
        rest = name.removeprefix(ENVIRONMENT_PREFIX)
        section, _, key = rest.lower().partition("_")
        if (
            not name.startswith(ENVIRONMENT_PREFIX)
            or rest in OTHER_VARIABLES
            or _is_kubernetes_variable(rest, environment[name])
        ):
            continue
        where = f"environment variable {name}"
        if section in sections and key:
            _check_known(section, key, where)
            yield section, key, environment[name], where
        else:
            _refuse_typo(rest, known | OTHER_VARIABLES, where)


def _is_kubernetes_variable(name: str, value: str) -> bool:
    is_url = name.endswith("PORT") and _SERVICE_URL.match(value) is not None
    return is_url or _KUBERNETES_VARIABLE.fullmatch(name) is not None


def _refuse_typo(name: str, known: Iterable[str], where: str) -> None:
    """Refuse an unknown variable whose name looks like a typo of a known one.

    Other unknown variables are ignored, because they may belong to other programs.
    """
    plain = {variable.replace("_", ""): variable for variable in known}
    closest = difflib.get_close_matches(name.replace("_", ""), list(plain), n=1, cutoff=0.8)
    if closest:
        raise Problem(
            _INVALID,
            f"unknown environment variable {ENVIRONMENT_PREFIX}{name}",
            where=where,
            remedy=f"did you mean {ENVIRONMENT_PREFIX}{plain[closest[0]]}?",
        )


def _parse_flag(flag: str) -> tuple[str, str, str, str]:
    where = f"flag --set {flag}"
    name, equals, raw = flag.partition("=")
    section, _, key = name.strip().partition(".")
    if not equals:
        raise Problem(
            _INVALID, "the setting has no '='", where=where, remedy="--set SECTION.KEY=VALUE"
        )
    _check_known(section, key, where)
    return section, key, raw, where


def _check_known(section: str, key: str, where: str) -> None:
    sections = _get_sections()
    if section not in sections:
        raise Problem(
            _INVALID,
            f"unknown section {section!r}",
            where=where,
            remedy=f"{_suggest(section, sections)}sections: {', '.join(sections)}",
        )
    _check_keys({section: {key: None}}, Config, (), lambda trail: where)
