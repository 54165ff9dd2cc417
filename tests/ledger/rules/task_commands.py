"""Commands of text scenarios for tasks that are not run again by others.

    beat NAME TASK PPM                       a heartbeat with the progress so far
    deliver_work NAME TASK OUTPUT [holders=2] open the result, with receipts of so many members
    score NAME TASK SCORE                    a judge's sealed score
    show_score NAME TASK SCORE
    answer NAME TASK PPM                     the requester's word
    cancel NAME TASK
    give NAME TASK READER                    the key to a sealed input (`open alice sealed=yes`)
    cannot_read NAME TASK                    the key that it has opens nothing
    say NAME TASK ANSWER [of=NAME]           sealed answers; `of`: copies of another's
    show_answers NAME TASK [salt=TEXT]       open them
    ask NAME TASK MORE                       the requester has so many more agents vote
    recount TASK                             count again from the log alone

`open` takes terms of the task (`lease_ms=60000 verification=judged`) and `pool=CREDITS`; `world`
takes `verification=judged`: how members offer the capability. In `play` a number is a score.
"""

from typing import Any

from msgspec import UNSET

from crdt.facts.tasks import TaskTerms
from identity.sealing import BOX_BYTES
from protocols.agents.answering import seal_answers
from protocols.auction.commit_reveal import compute_score_commitment
from protocols.ledger.operations.operation import (
    CommitWork,
    RevealWork,
    WorkCommitment,
    WorkOpening,
)
from protocols.ledger.operations.tasks import (
    AcceptWork,
    Beat,
    CancelTask,
    GiveKeys,
    Heartbeat,
    RevealScores,
    ScoreOpening,
    TaskKey,
)
from protocols.ledger.operations.votes import (
    AnswersOpening,
    AskedVoters,
    AskVoters,
    OpenAnswers,
    SealAnswers,
)
from protocols.ledger.task_rules.sealed import UNREADABLE
from protocols.tasks.votes.sealing import derive_salt
from protocols.tasks.votes.verify import verify_count
from tests.ledger.rules.voting import answer, make_agree
from tests.ledger.rules.world import digest, make_receipt

PLAIN = [("verification", "exact"), ("terms", TaskTerms()), ("invited", UNSET)]
PLAIN += [(name, UNSET) for name in ("slots", "at_bid", "busy", "deserted", "party")]


class TaskCommands:
    """A part of the scenarios' runner, which has `world`, `find` and `submit`."""

    world: Any
    find: Any
    submit: Any

    def do_beat(self, name: str, task: str, progress_ppm: str) -> list[str]:
        beat = Beat(*self.find(task), int(progress_ppm))
        return self.submit(name, Heartbeat((beat,)))

    def do_deliver_work(self, name: str, task: str, output: str, holders: str = "2") -> list[str]:
        names = self.world.members[: int(holders)]
        blob = digest(output)
        receipts = tuple(make_receipt(self.world.keys[each], blob) for each in names)
        opening = WorkOpening(*self.find(task), blob, 7, digest("salt"))
        return self.submit(name, RevealWork((opening,), receipts))

    def do_score(self, name: str, task: str, score: str) -> list[str]:
        id_, round_ = self.find(task)
        committee, key = self.world.committee, self.world.keys[name]
        seal = compute_score_commitment(
            committee.network, committee.id, id_, round_, key, int(score), digest("salt")
        )
        return self.submit(name, CommitWork((WorkCommitment(id_, round_, seal, None),)))

    def do_show_score(self, name: str, task: str, score: str) -> list[str]:
        opening = ScoreOpening(*self.find(task), int(score), digest("salt"))
        return self.submit(name, RevealScores((opening,)))

    def do_answer(self, name: str, task: str, paid_ppm: str) -> list[str]:
        return self.submit(name, AcceptWork(*self.find(task), int(paid_ppm)))

    def do_cancel_task(self, name: str, task: str) -> list[str]:
        return self.submit(name, CancelTask(self.find(task)[0]))

    def do_give(self, name: str, task: str, reader: str) -> list[str]:
        key = TaskKey(*self.find(task), self.world.keys[reader], bytes(BOX_BYTES))
        return self.submit(name, GiveKeys((key,)))

    def do_cannot_read(self, name: str, task: str) -> list[str]:
        said = WorkCommitment(*self.find(task), None, UNREADABLE)
        return self.submit(name, CommitWork((said,)))

    def do_say(self, name: str, task: str, word: str, of: str = "") -> list[str]:
        id_, round_ = self.find(task)
        state = self.world.state
        duties = state.duties(self.world.keys[of or name])
        answers = answer(state, duties, word).get((id_, round_), b"\0")
        salt = self._find_salt(of or name, task)
        place = (id_, round_)
        item = seal_answers(self.world.committee, place, self.world.keys[of or name], answers, salt)
        return self.submit(name, SealAnswers((item,)))

    def do_show_answers(self, name: str, task: str, salt: str = "") -> list[str]:
        told = digest(salt) if salt else self._find_salt(name, task)
        return self.submit(name, OpenAnswers((AnswersOpening(*self.find(task), told),)))

    def do_ask(self, name: str, task: str, more: str) -> list[str]:
        return self.submit(name, AskVoters((AskedVoters(*self.find(task), int(more)),)))

    def do_recount(self, task: str) -> list[str]:
        id_, _ = self.find(task)
        count = verify_count(fact for fact in self.world.log if fact.subject == id_)
        return [f"{count.answers} sure={count.sure_ppm}"]

    def _find_salt(self, name: str, task: str) -> bytes:
        shared = make_agree(self.world.keys[name])(self.world.keys["alice"])
        return derive_salt(shared, *self.find(task))


def tell_terms(terms: TaskTerms) -> str:
    """What differs from the defaults."""
    plain = TaskTerms()
    names = [name for name in terms.__struct_fields__ if name != "verification"]
    changed = [
        f"{name}={getattr(terms, name)}"
        for name in names
        if getattr(terms, name) != getattr(plain, name)
    ]
    return "[" + " ".join(changed) + "]"
