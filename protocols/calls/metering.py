"""Bounds the billable units of a direct call (bytes, or a model's tokens) by the bytes that the
buyer sent and received.

Both sides meter the same bytes with the same code. An honest seller cuts its bill down to these
bounds, so a bill above them shows a dishonest one.
"""

import hashlib
import re
from functools import cached_property
from typing import Annotated, Any, Literal, get_args

import msgspec

from identity.errors import InvalidSchema
from identity.schema import U63
from protocols.calls.message_lines import MessageLine

BODY_BYTES_MAX = 64 << 20
"""The largest input of one call, and the largest output."""
TEMPLATE_TOKENS = 64
"""Tokens that a server may add to a prompt, beyond one for each byte of the request."""
FRAME_TOKENS = 16
"""The tokens without text that are allowed around each answer (a "choice") or tool call."""
OUTPUT_TOKENS_USUAL = 8_192
"""The most output tokens that are billed for one answer if the request names no limit, and the
call has no ceiling."""
OUTPUT_TOKENS_MAX = 1 << 24
PICTURE_TOKENS = 16_384
"""The most tokens that one picture is billed as, however large its file is."""
PICTURE = re.compile(rb'"url": ?"data:image\\?/[a-z]{1,16};base64,[A-Za-z0-9+/=\\]*+"')
BYTES_PER_TOKEN, MEDIA_TOKENS = 4, 1_000
"""Estimates: the bytes of text in a token, and the tokens of one picture, sound or file."""
# Matches a JSON field with at least 4 KiB of base64, such as "url": "data:image/png;base64,iVB...".
_MEDIA = re.compile(
    rb'"(?:url|data|file_data)": ?"(?:data:[^",]{0,128}+,)?[A-Za-z0-9+/=\\]{4096,}+"'
)
_MEDIA_BYTES_PER_TOKEN = 256
"""A large media file counts as PICTURE_TOKENS, plus one token for each this many bytes."""
CHOICES_MAX = 128
CONTEXT_MAX = 1 << 30
"""The longest context that a model can be listed with."""
BRACKETS_MAX, VALUES_MAX = 1 << 18, 1 << 21
"""The most opening brackets, and the most commas, in a request's JSON. Decoding more would block
the node. A line of output may have four times as many brackets.
"""

Path = Literal["chat/completions", "completions", "embeddings", "rerank", "tokenize", "messages"]
PATHS: tuple[Path, ...] = get_args(Path)
_GENERATING_PATHS = ("chat/completions", "completions", "messages")
_NULL = msgspec.Raw(b"null")
"""The default of fields that are kept as raw JSON, so that no value of theirs makes a line
invalid."""
_Limit = Annotated[int, msgspec.Meta(ge=-1, le=OUTPUT_TOKENS_MAX)] | None


def compute_model_id(name: str) -> bytes:
    """The id of a model, which calls use in place of a capability's id."""
    return hashlib.sha256(b"econode/model\0" + name.encode()).digest()


class Limits(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The most tokens of input and of output that a buyer pays for in one call."""

    inputs: U63
    outputs: U63


class ByteMeter:
    """Meters a call of a capability: its units are bytes."""

    is_timed = False
    """Whether the call is paid for its time, and so is billed even if cancelled before any
    output."""
    is_streamed = False
    """Whether the output is a model's stream of events."""
    has_limits = False
    """Whether the buyer named `Limits`, as it does in each call of a model."""

    def __init__(self, data: bytes) -> None:
        self.inputs_max = len(data)
        self.outputs_max = BODY_BYTES_MAX
        self.outputs_seen = self.size = 0

    def narrow(self, limits: Limits, *, grows: bool = False) -> None:
        """Lower the bounds to the buyer's limits. An answer that `grows` has a ceiling on its price
        in place of the usual bound on output. Raises InvalidSchema."""
        raise InvalidSchema("expected limits only in a call of a model")

    def feed(self, piece: bytes) -> list[bytes]:
        """Count a piece of output, and return the parts to pass on. Raises InvalidSchema."""
        self.size += len(piece)
        if self.size > BODY_BYTES_MAX:
            raise InvalidSchema(f"expected at most {BODY_BYTES_MAX} bytes of output, got more")
        return self._count_output(piece)

    def _count_output(self, piece: bytes) -> list[bytes]:
        self.outputs_seen = self.size
        return [piece]

    @property
    def is_answer(self) -> bool:
        """Whether the output received so far could be a complete answer."""
        return True

    def limit(self, inputs: int, outputs: int) -> tuple[int, int]:
        """Cap these counts of input and output units at what the call's bytes allow."""
        return min(inputs, self.inputs_max), min(outputs, self.outputs_max, self.outputs_seen)


class PricedRequest(msgspec.Struct, frozen=True):
    """The fields of a request to a model that bear on its price."""

    model: str
    stream: bool | None = None
    max_tokens: _Limit = None
    max_completion_tokens: _Limit = None
    n: Annotated[int, msgspec.Meta(ge=1, le=CHOICES_MAX)] | None = None
    prompt: Any = None

    def count_prompts(self) -> int:
        # A list of integers is a single prompt, given as token ids.
        is_batch = isinstance(self.prompt, list) and self.prompt and type(self.prompt[0]) is not int
        return len(self.prompt) if is_batch else 1

    def count_choices(self) -> int:
        return (self.n or 1) * self.count_prompts()

    def get_limit(self) -> int | None:
        """The request's limit on the output tokens of one answer; None if it names none."""
        return max(self.max_tokens or 0, self.max_completion_tokens or 0, 0) or None

    def bound_outputs(self) -> int:
        """The most output tokens that the request itself allows, over all its answers."""
        return self.count_choices() * (self.get_limit() or OUTPUT_TOKENS_MAX)


class _Ranked(msgspec.Struct, frozen=True):
    query: msgspec.Raw
    documents: list[msgspec.Raw]


class _Function(msgspec.Struct, frozen=True):
    name: str | None = None
    arguments: str | None = None


class ToolCall(msgspec.Struct, frozen=True):
    """A model's call of a tool, or a piece of one."""

    index: int | None = None
    id: str | None = None
    function: _Function | None = None


class ModelMessage(msgspec.Struct, frozen=True):
    """A model's message, or a piece of one."""

    content: str | None = None
    reasoning_content: str | None = None
    reasoning: str | None = None
    refusal: str | None = None
    tool_calls: list[ToolCall] | None = None
    function_call: msgspec.Raw = _NULL


class OutputChoice(msgspec.Struct, frozen=True):
    """One answer in a line of output."""

    text: str | None = None
    delta: ModelMessage | None = None
    message: ModelMessage | None = None
    finish_reason: str | None = None
    stop_reason: msgspec.Raw = _NULL
    matched_stop: msgspec.Raw = _NULL
    """vLLM's and SGLang's fields for the stop sequence that ended the answer."""


class _Event(msgspec.Struct, frozen=True):
    choices: list[OutputChoice] | None = None


_REQUEST_DECODER = msgspec.json.Decoder(PricedRequest)
_EVENT_DECODER = msgspec.json.Decoder(_Event)
_MESSAGE_LINE_DECODER = msgspec.json.Decoder(MessageLine)
_RERANK_DECODER = msgspec.json.Decoder(_Ranked)


def join_request(path: Path, body: bytes) -> bytes:
    """The input of a call to a model."""
    return path.encode() + b"\n" + body


class TokenMeter(ByteMeter):
    """Meters a call of a model. Its input is a path, a line feed and a JSON request; its output is
    one JSON object on each line. A token has at least one byte. Raises InvalidSchema."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        head, _, self.body = data.partition(b"\n")
        paths = [path for path in PATHS if path.encode() == head]
        if not paths:
            raise InvalidSchema(f"expected one of {', '.join(PATHS)} on the first line")
        self.path = paths[0]
        self.request: PricedRequest = decode_request(_REQUEST_DECODER, self.body)
        if 0 in (self.request.max_tokens, self.request.max_completion_tokens):
            raise InvalidSchema("expected a limit of at least 1 token, got 0")
        choices = self.request.count_choices() if self.path in _GENERATING_PATHS else 0
        self.is_streamed = bool(self.request.stream and choices)
        sizes = (match.end() - match.start() for match in PICTURE.finditer(self.body))
        uncounted = sum(max(0, size - PICTURE_TOKENS) for size in sizes)
        self._rerank_bytes = 0
        """The extra input of a rerank request: its query and template, once for each document."""
        if self.path == "rerank":
            ranked: _Ranked = decode_request(_RERANK_DECODER, self.body)
            self._rerank_bytes = len(ranked.documents) * (len(ranked.query) + 2 * TEMPLATE_TOKENS)
        self.inputs_possible = len(self.body) - uncounted + self._rerank_bytes + TEMPLATE_TOKENS
        """The most tokens that the request's bytes can have, whatever the buyer's limits."""
        self.inputs_max = 0 if self.path == "tokenize" else self.inputs_possible
        self.outputs_max = choices * (self.request.get_limit() or OUTPUT_TOKENS_USUAL)
        self._frame_tokens = FRAME_TOKENS * choices
        self._partial_line: list[bytes] = []
        self._has_line = False
        self.finished_choices = 0
        """The number of answers that have ended. A server may give fewer than were asked for."""
        self.text_line_count = 0
        """The number of output lines with text so far; when streaming, about one for each token."""

    @cached_property
    def _media_sizes(self) -> list[int]:
        return [match.end() - match.start() for match in _MEDIA.finditer(self.body)]

    def estimate_inputs(self, context: int = 0) -> int:
        """Estimate the input's tokens. `context` is the model's context length, or 0 if unknown."""
        text = len(self.body) - sum(self._media_sizes) + self._rerank_bytes
        likely = text // BYTES_PER_TOKEN + MEDIA_TOKENS * len(self._media_sizes)
        return min(likely, self.bound_inputs(context))

    def bound_inputs(self, context: int) -> int:
        """The most tokens that an honest server counts in the input. A file has far fewer tokens
        than bytes, and a prompt has no more than the context."""
        bound = len(self.body) + self._rerank_bytes + TEMPLATE_TOKENS
        for size in self._media_sizes:
            bound -= max(0, size - PICTURE_TOKENS - size // _MEDIA_BYTES_PER_TOKEN)
        if context and self.path in _GENERATING_PATHS:
            bound = min(bound, context * self.request.count_prompts())
        return min(bound, self.inputs_possible)

    def narrow(self, limits: Limits, *, grows: bool = False) -> None:
        if grows and self.outputs_max:
            self.outputs_max = self.request.bound_outputs()
        if self.outputs_max and limits.outputs < self.request.count_choices():
            raise InvalidSchema("expected a limit of at least one token for each choice")
        self.inputs_max = min(self.inputs_max, limits.inputs)
        self.outputs_max = min(self.outputs_max, limits.outputs)
        self.has_limits = True

    @property
    def is_answer(self) -> bool:
        return self._has_line and (self.finished_choices > 0 or not self.is_streamed)

    def limit(self, inputs: int, outputs: int) -> tuple[int, int]:
        return super().limit(inputs if self._has_line else 0, outputs)

    def _count_output(self, piece: bytes) -> list[bytes]:
        *lines, rest = piece.split(b"\n")
        earlier_lines = 1 if self._has_line else 0
        if not self.is_streamed and earlier_lines + len(lines) > 1:
            raise InvalidSchema("expected one line, since the answer is not streamed")
        if lines:
            lines[0] = b"".join([*self._partial_line, lines[0]])
            self._partial_line = []
            self._has_line = True
        self._partial_line.append(rest)
        for line in lines:
            if b"\r" in line:
                raise InvalidSchema("expected lines without a carriage return")
            choices = read_choices(line)
            self.finished_choices += sum(bool(choice.finish_reason) for choice in choices)
            size = sum(map(measure_choice, choices))
            size += sum(map(_measure_function_call, choices))
            if self.path == "messages" and (message := read_message_line(line)).type:
                if message.is_last:
                    self.finished_choices += 1
                size = measure_message_line(message)
            if size:
                self.outputs_seen += size + (0 if self.text_line_count else self._frame_tokens)
                self.text_line_count += 1
        return lines


def decode_request(decoder: msgspec.json.Decoder[Any], body: bytes) -> Any:
    """Decode a request to a model. Raises InvalidSchema if it is invalid or too complex."""
    if body.count(b",") > VALUES_MAX:
        raise InvalidSchema(f"expected at most {VALUES_MAX} commas; send smaller requests")
    return _decode(decoder, body, BRACKETS_MAX)


def read_choices(line: bytes) -> list[OutputChoice]:
    """The choices in one line of a model's output. Raises InvalidSchema."""
    return _decode(_EVENT_DECODER, line, 4 * BRACKETS_MAX).choices or []


def read_message_line(line: bytes) -> MessageLine:
    """Read one line of the answer to a request of Anthropic's API. Raises InvalidSchema."""
    message: MessageLine = _decode(_MESSAGE_LINE_DECODER, line, 4 * BRACKETS_MAX)
    return message


def measure_message_line(line: MessageLine) -> int:
    """The most tokens that the blocks of a line can have."""
    tokens = 0
    for block in line.list_blocks():
        tokens += block.count_bytes()
        if block.name:
            tokens += FRAME_TOKENS
    return tokens


def measure_choice(choice: OutputChoice) -> int:
    """The most tokens that the text of a choice can have."""
    message = choice.delta or choice.message
    texts = [choice.text]
    frames = 0
    if message is not None:
        texts += [message.content, message.reasoning_content or message.reasoning, message.refusal]
        for function in (call.function for call in message.tool_calls or () if call.function):
            texts += [function.name, function.arguments]
            if function.name:
                frames += 1
    return sum(len(text.encode()) for text in texts if text) + FRAME_TOKENS * frames


def _measure_function_call(choice: OutputChoice) -> int:
    """The most tokens in a choice's `function_call`, the older form of a tool call."""
    message = choice.delta or choice.message
    if message is None or message.function_call is _NULL:
        return 0
    try:
        call = msgspec.json.decode(message.function_call, type=_Function)
    except ValueError, RecursionError:
        return 0
    size = sum(len(text.encode()) for text in (call.name, call.arguments) if text)
    return size + FRAME_TOKENS if call.name else size


def _decode(decoder: msgspec.json.Decoder[Any], data: bytes, brackets_max: int) -> Any:
    if data.count(b"[") + data.count(b"{") > brackets_max:
        raise InvalidSchema(f"expected at most {brackets_max} of the brackets [ and {{, got more")
    try:
        return decoder.decode(data)
    except (ValueError, RecursionError) as error:  # ValueError: also what is not UTF-8
        raise InvalidSchema(str(error)) from None
