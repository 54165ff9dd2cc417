"""Validates the capabilities in config.toml, and computes their ids.

A capability is a named function from bytes to bytes that the node sells: a Python function, a
command or an HTTP service.
"""

import hashlib
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Literal, get_args
from urllib.parse import urlsplit

import httpx
from msgspec import UNSET, UnsetType

from crdt.facts.tasks import Verification
from crdt.facts.votes import AnswerForm
from econode.runtime.function_call import ACCEPTED_CAPABILITY
from identity import cbor
from identity.errors import EconodeError
from node.home.config import CapabilityConfig, Config
from node.home.file_command import FileCommand, InvalidParameter, parse_command
from node.native import promise as native
from node.sandbox.packages.interpreters import OWN, Interpreter
from node.scripts.promises import upgrade_specification
from node.text.redact import hide_secrets
from node.text.tolerances import encode_tolerance
from protocols.tasks.votes.answers import InvalidAnswers, parse_form, write_form

VERIFICATIONS: tuple[Verification, ...] = get_args(Verification)
_NAME = re.compile(r"[a-z0-9](?:[a-z0-9._-]{0,62}[a-z0-9])?")
_PYTHON_TARGET = re.compile(r"[A-Za-z_][\w.]{0,199}:[A-Za-z_]\w{0,99}", re.ASCII)
_ARGUMENTS_MAX = 64


class InvalidCapability(EconodeError):
    """A capability's description that cannot be used; the message says what is wrong."""


class HostedFileCommand(CapabilityConfig, frozen=True, kw_only=True):
    """A command with input and output files, which `econode serve` offers through the node."""


class OtherPython(CapabilityConfig, frozen=True, kw_only=True):
    """A copy of the capability `native` that runs buyers' functions in another minor version of
    Python than the node's.
    """

    interpreter: Interpreter


def check_answers(name: str, verification: Verification, answers: str) -> None:
    """Raise InvalidCapability unless `answers` is valid and set if and only if sellers vote."""
    try:
        if answers:
            parse_form(answers)
    except InvalidAnswers as error:
        raise InvalidCapability(f"capability {name}: {error}") from None
    if verification == "votes" and not answers:
        raise InvalidCapability(
            f"capability {name}: verification by votes needs `answers`, which lists or describes"
            " the answers that nodes may vote for"
        )
    if answers and verification != "votes":
        raise InvalidCapability(
            f"capability {name}: `answers` applies only to verification by votes, in which several"
            " nodes run the task and the majority's answer wins"
        )


def check_tolerance(name: str, verification: str | None, tolerance: float | None) -> None:
    """Raise InvalidCapability if the tolerance is out of range, or the verification allows none."""
    if tolerance is not None and not 0 <= tolerance <= 1:
        raise InvalidCapability(
            f"capability {name}: expected a tolerance from 0 to 1, got {tolerance}"
        )
    if tolerance is not None and verification not in (None, "exact", "judged"):
        raise InvalidCapability(
            f"capability {name}: results with a tolerance are run again and compared, so expected"
            f" verification judged or none, got {verification}"
        )


def is_http_url(text: str) -> bool:
    """Whether `text` is a valid http:// or https:// URL."""
    try:
        parts = urlsplit(text)
        httpx.URL(text)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError, httpx.InvalidURL:
        return False


@dataclass(frozen=True, slots=True)
class CapabilitySpec:
    """A validated capability from the configuration. Raises InvalidCapability.

    A command runs in a private folder. So a relative path (with a slash) to its program is resolved
    from the folder of config.toml, and `{folder}` in its arguments stands for that folder.
    """

    name: str
    version: str
    kind: Literal["python", "command", "http"]
    target: str | tuple[str, ...]
    verification: Verification = "exact"
    specification: str = ""
    answers: str = ""
    tolerance: float | None = None
    command: FileCommand | None = None
    """The parsed target, if it is a command with `{input}` and `{output}` file arguments."""
    stages_files: bool = False
    """Whether the node fetches the command's input file, and stores its output file."""
    programs: bool = False
    """Whether the owner lets buyers' native functions start processes and programs."""
    interpreter: Interpreter = OWN
    """The Python that runs native functions."""
    _id: bytes = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        for key, value in (("name", self.name), ("version", self.version)):
            if not _NAME.fullmatch(value):
                raise InvalidCapability(
                    f"{key} {value!r}: use 1 to 64 of a-z 0-9 . _ - and no . _ - at the ends"
                )
        if self.verification not in VERIFICATIONS:
            raise self._make_error(
                f"verification must be one of {VERIFICATIONS}, got {self.verification!r}"
            )
        check_answers(self.name, self.verification, self.answers)
        check_tolerance(self.name, self.verification, self.tolerance)
        if self.tolerance is not None:
            object.__setattr__(self, "verification", "judged")
        is_unchecked_native = (self.name, self.verification) == (ACCEPTED_CAPABILITY, "accepted")
        fines_nobody = is_unchecked_native or self.tolerance is not None
        if self.target == native.TARGET and (self.kind != "python" or not fines_nobody):
            raise self._make_error("native code needs kind python and a tolerance")
        if self.kind == "python":
            if not isinstance(self.target, str) or not _PYTHON_TARGET.fullmatch(self.target):
                raise self._make_error(f"expected module:function, got {self.target!r}")
        elif self.kind == "command":
            self._check_command()
        elif self.kind == "http":
            self._check_url()
        else:
            raise self._make_error(f"kind must be python, command or http, got {self.kind!r}")
        description = (self.name, self.version, self.specification, self.verification, self.form)
        object.__setattr__(self, "_id", compute_id(*description, encode_tolerance(self.tolerance)))

    def _make_error(self, reason: str) -> InvalidCapability:
        return InvalidCapability(f"capability {self.name}: {reason}")

    def _check_command(self) -> None:
        target = self.target
        if isinstance(target, str) or not 1 <= len(target) <= _ARGUMENTS_MAX:
            raise self._make_error(f"a command must be a list of 1 to {_ARGUMENTS_MAX} strings")
        if not target[0] or any("\0" in argument for argument in target):
            raise self._make_error(
                "a command needs a program, and no argument may contain a zero byte"
            )

    def _check_url(self) -> None:
        if not isinstance(self.target, str):
            raise self._make_error("the target of an http capability is one URL")
        if not is_http_url(self.target):
            raise self._make_error(
                f"{hide_secrets(self.target)!r} is not an http:// or https:// URL"
            )

    @property
    def form(self) -> AnswerForm | None:
        """The form of the answers that sellers may vote for; None unless results are voted on."""
        return parse_form(self.answers) if self.answers else None

    @property
    def id(self) -> bytes:
        """The SHA-256 of the capability's public description.

        The target is not part of it, since two sellers may implement one capability differently.
        """
        return self._id


def compute_id(
    name: str,
    version: str,
    specification: str,
    verification: str,
    form: AnswerForm | None,
    tolerance: int | UnsetType = UNSET,
) -> bytes:
    description: list[Any] = [
        name,
        version,
        hashlib.sha256(specification.encode()).digest(),
        verification,
    ]
    if form is not None:
        description.append(write_form(form))
    if tolerance is not UNSET:
        description.append(tolerance)
    return hashlib.sha256(cbor.encode(description)).digest()


def make_spec(item: CapabilityConfig) -> CapabilitySpec:
    """Validate a [[capability]] table, and convert it to the form that the node runs and offers."""
    version, specification = upgrade_specification(item.target, item.version, item.specification)
    interpreter = OWN
    if isinstance(item, OtherPython):
        version = item.version
        specification = item.specification
        interpreter = item.interpreter
    try:
        is_command = item.kind == "command" and isinstance(item.target, tuple)
        command = parse_command(item.target if is_command else (), item.params or ())
    except InvalidParameter as error:
        raise InvalidCapability(f"capability {item.name}: {error}") from None
    return CapabilitySpec(
        name=item.name,
        version=version,
        kind=item.kind,
        target=item.target,
        verification=item.verification,
        specification=command.describe(specification) if command else specification,
        answers=item.answers,
        tolerance=item.tolerance,
        command=command,
        stages_files=command is not None or isinstance(item, HostedFileCommand),
        programs=bool(item.programs),
        interpreter=interpreter,
    )


def make_judge(capability: CapabilityConfig, spec: CapabilitySpec) -> CapabilitySpec | None:
    """The program that scores other sellers' results of `spec`, as a capability; None if not set.

    Its kind (command, http or python) is inferred from the form of the setting `judge`.
    """
    target = capability.judge
    if target is None:
        return None
    kind: Literal["python", "command", "http"] = "command"
    if isinstance(target, str):
        kind = "http" if target.startswith("http") else "python"
    return CapabilitySpec(
        name=spec.name,
        version=spec.version,
        kind=kind,
        target=target,
        verification=spec.verification,
        answers=spec.answers,
        specification=f"judge of {spec.id.hex()}",
    )


def pair_judges(
    config: Config, list_capabilities: Callable[[Config], list[CapabilitySpec]]
) -> Iterator[tuple[CapabilitySpec, CapabilitySpec | None]]:
    """Yield each capability of `config` with its judge, the program that scores results."""
    for item, spec in zip(config.capability, list_capabilities(config), strict=True):
        yield spec, make_judge(item, spec)
