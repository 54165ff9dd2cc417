"""The billable content of a line of output in Anthropic's form: an event, or a whole message."""

import msgspec


class ContentBlock(msgspec.Struct, frozen=True):
    """A content block, a piece of one, or the `delta` that ends a message."""

    text: str | None = None
    thinking: str | None = None
    name: str | None = None
    partial_json: str | None = None
    input: msgspec.Raw = msgspec.Raw(b"")

    def count_bytes(self) -> int:
        texts = (self.text, self.thinking, self.name, self.partial_json)
        return sum(len(text.encode()) for text in texts if text) + len(self.input)


class MessageLine(msgspec.Struct, frozen=True):
    """One line of a model's output. `type` is empty if the line is in OpenAI's chat form."""

    type: str = ""
    index: int = 0
    content: list[ContentBlock] | None = None
    content_block: ContentBlock | None = None
    delta: ContentBlock | None = None

    @property
    def is_last(self) -> bool:
        return self.type in ("message", "message_delta")

    def list_blocks(self) -> list[ContentBlock]:
        if self.type == "message":
            return self.content or []
        blocks = {"content_block_start": self.content_block, "content_block_delta": self.delta}
        block = blocks.get(self.type)
        return [] if block is None else [block]
