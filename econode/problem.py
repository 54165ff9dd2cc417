"""Expected failures, in one form for the CLI and the API (RFC 9457).

A problem says what is wrong (`detail`), where (`where`: a file with key and line, a flag, a
field), and what to do about it (`remedy`). The CLI prints it, the API sends it as problem+json.
The node shares these classes with `econode.exec`. Users' programs get `econode.Error` instead.
"""

import json
from typing import Any, NamedTuple, Self

from econode.errors import TYPE_PREFIX, read_refusal
from econode.text.wording import Text


class EconodeError(Exception):
    """Base of every error that Econode raises on purpose."""


class InvalidBytes(EconodeError):
    """Foreign bytes that no honest peer sends.

    `layer` names the layer that refused them: frame, cbor, cose, schema or semantics.
    """

    layer = "semantics"

    def __init__(self, reason: str) -> None:
        super().__init__(f"{self.layer}: {reason}")
        self.reason = reason


class InvalidSchema(InvalidBytes):
    layer = "schema"


class ProblemTexts(NamedTuple):
    detail: Text
    where: Text
    remedy: Text


class Problem(EconodeError):
    """An expected failure. `type` is a stable slug; `status` is its HTTP status.

    `texts` keep the options that they mention as values. `detail`, `where` and `remedy` are the
    same texts for the command line.
    """

    def __init__(
        self, type_: str, detail: Text, *, where: Text = "", remedy: Text = "", status: int = 400
    ) -> None:
        super().__init__(str(detail))
        self.type = type_
        self.texts = ProblemTexts(detail, where, remedy)
        self.status = status

    @property
    def detail(self) -> str:
        return str(self.texts.detail)

    @detail.setter
    def detail(self, text: str) -> None:
        self.texts = self.texts._replace(detail=text)

    @property
    def where(self) -> str:
        return str(self.texts.where)

    @where.setter
    def where(self, text: str) -> None:
        self.texts = self.texts._replace(where=text)

    @property
    def remedy(self) -> str:
        return str(self.texts.remedy)

    @remedy.setter
    def remedy(self, text: str) -> None:
        self.texts = self.texts._replace(remedy=text)

    def reword(self, **texts: Text) -> Self:
        """A copy with another `detail`, `where` or `remedy`."""
        copy = type(self).__new__(type(self))
        vars(copy).update(vars(self), texts=self.texts._replace(**texts))
        copy.args = (copy.detail,)
        return copy

    @property
    def title(self) -> str:
        return self.type.replace("-", " ")

    def render(self) -> str:
        """Format the problem for people, in at most three lines even if its texts have newlines."""
        lines = [f"error: {self.detail}"]
        if self.where:
            lines.append(f"  where:  {self.where}")
        if self.remedy:
            lines.append(f"  remedy: {self.remedy}")
        return "\n".join(" ".join(line.splitlines()) for line in lines)

    def to_document(self) -> dict[str, Any]:
        """The problem+json document."""
        return {
            "type": TYPE_PREFIX + self.type,
            "title": self.title,
            "status": self.status,
            "detail": self.detail,
            "where": self.where,
            "remedy": self.remedy,
        }

    @classmethod
    def from_document(cls, document: Any, status: int) -> "Problem":
        """Parse an error response of a node's API.

        A response in another format, as from some other program, is turned into a Problem, too.
        """
        refused = read_refusal(status, json.dumps(document).encode())
        where = refused.where
        remedy = refused.remedy
        return cls(refused.type, refused.detail, where=where, remedy=remedy, status=status)
