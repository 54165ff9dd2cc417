"""Members and light nodes around one state, with links that a test can cut or make lie."""

import hashlib
from collections import deque

from crdt import log
from crdt.accounts import list_accounts
from crdt.facts import TaskOpened, encode_fact
from identity import schema
from protocols.ledger.briefs.briefer import Briefer
from protocols.ledger.briefs.content import BriefedEntry, HistoryPage, MemberAnswer
from protocols.ledger.briefs.excerpt import Excerpt
from protocols.ledger.briefs.follower import BriefFollower
from protocols.ledger.briefs.messages import WantBriefs, split
from protocols.pbft.pool import VerifiedOperation
from protocols.router import decode_frame, encode_frame
from protocols.step import Send

PAGE_ENTRIES = 3


class Light:
    def __init__(self, star, key):
        self.key, self._star = key, star
        self.follower, self.excerpt = BriefFollower(star.state.committee, key), Excerpt()
        self.facts, self.gaps, self.state = [], [], None

    def take_updates(self):
        updates, self.follower.updates = self.follower.updates, []
        for update in updates:
            self.excerpt.apply(update.brief)
            self.facts += [fact for entry in update.entries for fact in entry.facts]
            self.gaps += [update.gap] if update.gap else []
            self._star.check(self, update.brief)
        if updates:
            self.books = self._star.state.make_books(self.follower.committee)
            self.excerpt.fill(self.books)


class Star:
    """`alter(member, light, message)` gives the messages that arrive in the place of one."""

    def __init__(self, state):
        self.state, self.now_ms, self.head = state, 0, bytes(32)
        self.members = state.committee.members
        self.briefers = {key: Briefer(state, key) for key in self.members}
        self.lights, self.entries, self.pruned = {}, [], set()
        self.alter = lambda member, light, message: [message]
        self.check = lambda light, brief: None
        self._buyers, self._flying = {}, deque()

    def add(self, key):
        light = self.lights[key] = Light(self, key)
        for member in self.members:
            light.follower.on_link(member, True, self.now_ms)
        self.pass_time(0)
        return light

    def note_batch(self, ordered, facts):
        state = self.state
        items = [encode_fact(fact) for fact in facts]
        entry = log.append(state.committee.id, state.position, self.head, state.time_ms, items)
        self.head = entry.header.hash()
        self._buyers |= {x.task: x.requester for x in facts if isinstance(x, TaskOpened)}
        self.entries.append((entry, facts))
        requests = [VerifiedOperation(x.digest, x.signer, x.operation, x.digest) for x in ordered]
        for member, briefer in self.briefers.items():
            self._post(member, briefer.note_batch(self.head, requests, entry, facts))
        self.deliver()

    def list_concerning(self, key, after=0, until=None):
        """What a light node must learn, by the plain definition."""
        for entry, facts in self.entries:
            position = entry.header.position
            if position > after and (until is None or position <= until):
                own = [
                    item
                    for fact, item in zip(facts, entry.items, strict=True)
                    if key in list_accounts(fact) or self._buyers.get(fact.subject) == key
                ]
                if own:
                    yield BriefedEntry(entry.header, entry.header.hash(), (), tuple(own))

    def pass_time(self, ms):
        for step in range(ms // 250 + 1):
            self.now_ms += 250 if step else 0
            for light in self.lights.values():
                light.follower.on_timer(self.now_ms)
            self.deliver()

    def deliver(self):
        while True:
            for light in self.lights.values():
                sends, light.follower.sends = light.follower.sends, []
                for send in sends:
                    self._post(send.to, self._answer(send.to, light.key, _carry(send.message)))
            if not self._flying:
                return
            while self._flying:
                member, light, message = self._flying.popleft()
                light.follower.handle(member, message, self.now_ms)
                light.take_updates()

    def _post(self, member, sends):
        for send in sends:
            light = self.lights[send.to]
            for message in self.alter(member, light, send.message):
                self._flying.append((member, light, _carry(message)))

    def _answer(self, member, key, asked):
        if isinstance(asked, WantBriefs):
            return self.briefers[member].subscribe(key, asked, self.head, self.now_ms, 1)
        items = ()
        if asked.question == "history" and member not in self.pruned:
            found = list(self.list_concerning(key, asked.after, asked.until))
            until = found[PAGE_ENTRIES - 1].header.position if found[PAGE_ENTRIES:] else asked.until
            items = (schema.encode(HistoryPage(until, tuple(found[:PAGE_ENTRIES]))),)
        committee, data = self.state.committee, schema.encode(MemberAnswer(items))
        parts = split(committee.id, "answer", committee.epoch, asked.number, 0, data)
        return [Send(key, part) for part in parts]


def _carry(message):
    return decode_frame(encode_frame(message))


def make_digest(*parts):
    return hashlib.sha256(repr(parts).encode()).digest()
