"""Separates an answer from the thoughts that a server has left in its text. It does no I/O."""

import re

_NAME = r"(?:\w{1,8}:)?(?:think|thinking|thought|reasoning)"
_OPENING = re.compile(
    rf"<{_NAME}>|\[THINK\]|◁think▷|<\|begin_of_thought\|>|<\|START_THINKING\|>"
    r"|<\|channel\|?>(?:analysis|thought)|<\|think\|>|Here is my thought process:"
)
_CLOSING = re.compile(
    rf"</{_NAME}>|\[/THINK\]|◁/think▷|<\|end_of_thought\|>|<\|END_THINKING\|>|<channel\|>"
    r"|<\|channel\|>final<\|message\|>|\[BEGIN FINAL RESPONSE\]|Here is my response:"
)
_WRAPPING = re.compile(
    r"\A(?:<answer>|<response>|<\|begin_of_solution\|>|<\|START_RESPONSE\|>)"
    r"|(?:</answer>|</response>|<\|end_of_solution\|>|<\|END_RESPONSE\|>|<\|(?:return|end)\|>"
    r"|\[END FINAL RESPONSE\])\Z"
)
_STOPS = (".", ",", " ", "!", "?")
_QUOTES = ("`", '"', "'")


def drop_thoughts(text: str) -> str:
    """The text after the thoughts; empty if they never end.

    Many templates open the thoughts in the prompt, so a closing mark alone counts too. Marks that
    an answer quotes, or opens in its middle, are part of it.
    """
    is_opened = bool(_OPENING.match(text.lstrip().removeprefix("<|start|>assistant")))
    marks = [x for x in _CLOSING.finditer(text) if not _is_quoted(text, x)]
    if not marks:
        return "" if is_opened else text
    closing = marks[-1]  # thoughts may come in several blocks, and may mention the mark
    is_tag = not marks[0][0].endswith(":")
    is_mentioned = text[: closing.start()].endswith(" ") and text.startswith(_STOPS, closing.end())
    if not is_opened and (is_mentioned or not is_tag or _OPENING.search(text, 0, marks[0].start())):
        return text
    return _WRAPPING.sub("", text[closing.end() :].strip()).strip()


def _is_quoted(text: str, mark: re.Match[str]) -> bool:
    before = text[max(0, mark.start() - 1) : mark.start()]
    return before in _QUOTES and text.startswith(before, mark.end())
