"""Decides on the variables that are set here and named in a command's code: they go, or they stay.

Only the user decides: by an option, or by an answer that is kept for the project and the seller.
"""

import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from itertools import chain, islice

import msgspec

from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.scope import ExtraKind
from econode.exec.folders.sending.consent import FolderConsent
from econode.problem import Problem
from econode.project.environment_secrets import Secrets, is_secret_variable
from econode.project.home_variables import is_setting
from econode.text.wording import Text, flag

UNANSWERED = "unsent-variable"
"""The type of the refusal."""
INPUTS_MAX = 1_000
_SHOWN_CHARS = 40
_YES = b"yes"
_NO = b"no"


class SearchTerms(msgspec.Struct, frozen=True):
    """Where a job's code lies, and the `project` that keeps the answers.

    The user has decided on the `settled` variables, or on all if the job `is_answered`.
    """

    project: bytes
    working_folder: bytes
    roots: tuple[bytes, ...]
    settled: frozenset[str] = frozenset()
    is_answered: bool = False
    is_owner: bool = True


def read_terms(options: Options, consent: FolderConsent) -> SearchTerms:
    includes = consent.make_scope(consent.proposed).list_paths(ExtraKind.INCLUDE)
    return SearchTerms(
        consent.project,
        consent.working_folder,
        (consent.widest_root, *includes),
        frozenset((*options.variables, *options.kept_variables)),
        options.has_explicit_variables,
        is_owner=not consent.token and options.interface is not Interface.MCP,
    )


def load_terms(history: ProjectHistory, job: str) -> SearchTerms | None:
    """The terms for the steps of a job; None if an earlier release has started it."""
    stored = history.get(f"job {job} variables")
    return None if stored is None else msgspec.msgpack.decode(stored, type=SearchTerms)


def forget_answers(project: bytes, sellers: Iterable[str]) -> None:
    with closing(ProjectHistory(os.fsdecode(project))) as history:
        for seller in sellers:
            history.forget(f"variables {seller}")


def _read_answers(project: bytes, sellers: Collection[str]) -> list[dict[bytes, bytes]]:
    with closing(ProjectHistory(os.fsdecode(project))) as history:
        return [history.read(f"variables {seller}") for seller in sellers]


def _list_commands(argv: Sequence[str], inputs: Iterable[str]) -> Iterator[Sequence[str]]:
    """A sweep's input may be the script, or the line of shell."""
    for text in islice(inputs, INPUTS_MAX):
        filled = [word.replace("{}", text) for word in argv]
        yield filled if filled != list(argv) else [*argv, text]


def _is_secret(name: str, secrets: Secrets) -> bool:
    value = os.environ[name]
    is_count = "TOKENS" in name.upper() and value.isdecimal()  # such as a model's MAX_TOKENS
    return not is_count and is_secret_variable(name, value, secrets)


class CommandVariables:
    """The variables that one command names, with the `inputs` of a sweep. Methods raise Problem.

    `named` has the values of those that may go, and `secret` the names of those that never do.
    """

    def __init__(self, terms: SearchTerms, argv: Sequence[str], inputs: Iterable[str] = ()) -> None:
        self._terms = terms
        names = [x for x in os.environ if x not in terms.settled and is_setting(x, os.environ)]
        self._sources: dict[str, str] = {}
        self._is_cut = False
        if names and not terms.is_answered:
            from econode.project.variable_search import VariableSearch  # slow to import

            roots = list(map(os.fsdecode, terms.roots))
            search = VariableSearch(names, os.fsdecode(terms.working_folder), roots)
            self._sources = search.find(chain([argv], _list_commands(argv, inputs)))
            self._is_cut = search.files.is_cut
        secrets = Secrets(os.environ if self._sources else {})
        self.secret = [name for name in self._sources if _is_secret(name, secrets)]
        self.named = {x: os.environ[x] for x in self._sources if x not in self.secret}
        self._sent: dict[str, str] | None = None

    @property
    def may_ask(self) -> bool:
        """A token's holder may not be the owner of these variables."""
        return self._terms.is_owner

    def read_answers(self, sellers: Collection[str]) -> dict[str, bool]:
        """The variables that were declined for one of these sellers, or agreed to for all."""
        stored = _read_answers(self._terms.project, sellers) if self.named else []
        answers = {}
        for name in self.named:
            words = {of_seller.get(name.encode()) for of_seller in stored}
            if _NO in words:
                answers[name] = False
            elif not sellers or (words == {_YES} and self._terms.is_owner):
                answers[name] = True
        return answers

    def list_open(self, sellers: Collection[str]) -> list[str]:
        """The variables that need an answer. For a later seller, only the chosen ones do."""
        answers = self.read_answers(sellers)
        return [x for x in (self.named if self._sent is None else self._sent) if x not in answers]

    def record(self, sellers: Iterable[str], names: Collection[str], is_agreed: bool) -> None:
        with closing(ProjectHistory(os.fsdecode(self._terms.project))) as history:
            for seller in sellers:
                answers = {name.encode(): _YES if is_agreed else _NO for name in names}
                history.put(f"variables {seller}", answers)

    def choose(self, sellers: Collection[str]) -> Mapping[str, str]:
        """The variables of all the job's runs, wherever those are. The first choice stays."""
        if self._sent is None:
            answers = self.read_answers(sellers)
            self._sent = {name: value for name, value in self.named.items() if answers[name]}
        return self._sent

    def may_go(self, seller: str) -> bool:
        """Whether a further seller may get the chosen variables."""
        answers = self.read_answers([seller])
        return all(answers.get(name) for name in self._sent or ())

    def save_terms(self, history: ProjectHistory, job: str) -> None:
        """Keep the job's steps from asking about the same variables."""
        settled = self._terms.settled.union(self._sources)
        terms = msgspec.structs.replace(self._terms, settled=settled)
        history.put(f"job {job} variables", {b"": msgspec.msgpack.encode(terms)})

    # --- words ------------------------------------------------------------------------------------

    def describe_offer(self, name: str) -> str:
        value = self.named[name]
        shown = value if len(value) <= _SHOWN_CHARS else value[:_SHOWN_CHARS] + "…"
        return f"your variable {name}={shown!r}, which {self._sources[name]} names"

    def list_notices(self) -> Iterator[Text]:
        """The lines about the variables that stay. Call it after `choose`."""
        if declined := [name for name in self.named if name not in (self._sent or ())]:
            line = f"variables that stay here, as you have answered: {', '.join(declined)}"
            yield f"{line}. To send them: " + flag("--env", *declined)
        if self.secret:
            line = f"variables that stay here, since they look secret: {', '.join(self.secret)}"
            yield f"{line}. To send them: " + flag("--env", *self.secret)
        if self._is_cut:
            line = "the code is too large to search all of it for your variables; "
            yield line + flag("--env") + " sends those that it needs"

    def make_refusal(self, names: Sequence[str], interface: Interface) -> Problem:
        listed = ", ".join(f"{name} ({self._sources[name]})" for name in names)
        detail = f"these variables are set here and named in the code, but would not go: {listed}"
        if interface is Interface.CLI:
            remedy = flag("--env", *names) + " sends them, and " + flag("--no-env", *names)
            remedy += " runs without them"
            if self.may_ask:
                remedy += "; at a terminal and without " + flag("--yes") + ", you are asked once"
        else:
            remedy = flag("--env", *names) + " sets them, and an empty " + flag("--env")
            remedy += " runs without them"
        return Problem(UNANSWERED, detail, remedy=remedy)
