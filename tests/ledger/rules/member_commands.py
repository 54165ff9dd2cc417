"""Commands of the text scenarios by which members change who the others are.

vote NAME ... MEMBER SUCCESSOR    one batch of votes; SUCCESSOR `nobody`: remove MEMBER
succeed NAME MEMBER               take the place of MEMBER
votes                             those that stand
"""

from typing import Any

from protocols.ledger.operations.members import TakePlace, VoteMember
from protocols.ledger.operations.operation import Body


class MemberCommands:
    """A part of the scenarios' runner, which has `world`, `words`, `submit` and `tell`."""

    world: Any
    words: Any
    submit: Any
    tell: Any

    def do_vote(self, *words: str) -> list[str]:
        *names, member, successor = words
        keys = self.world.keys
        body = VoteMember(keys[member], None if successor == "nobody" else keys[successor])
        pairs: list[tuple[str, Body]] = [(name, body) for name in names]
        return self.tell(self.world.run(*self.world.sign_all(pairs)))

    def do_succeed(self, name: str, member: str) -> list[str]:
        semantics = self.world.state.committee.semantics
        return self.submit(name, TakePlace(self.world.keys[member], semantics))

    def do_votes(self) -> list[str]:
        return sorted(
            f"{self.words[voter]}: {self.words[member]} -> {self.words.get(successor, 'nobody')}"
            for (voter, member), successor in self.world.state.votes().items()
        ) or ["none"]
