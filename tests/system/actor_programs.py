"""The actor that tests deploy."""

import os
import time

import econode


class Probe(econode.Actor):
    count: int = 0
    heard: tuple[str, ...] = ()

    async def add(self, amount: int = 1) -> int:
        self.count += amount
        return self.count

    async def spoil(self) -> None:
        self.count = -1
        self.actor("probe/witness").add.send()
        print("about to fail \x1b[2J")
        raise ValueError("no milk")

    async def relay(self, to: str, amount: int) -> int:
        return await self.actor(to).add(amount)

    async def tick(self, seconds: float) -> None:
        self.set_timer(self._tock, seconds, repeat=True)

    async def _tock(self) -> None:
        if await self.add() == 3:
            self.cancel_timer(self._tock)

    async def listen(self, to: str) -> None:
        self.subscribe(to, "news", self.hear)

    async def listen_widely(self, to: str) -> None:
        self.subscribe(to, "n*s", self.hear_about, wildcard=True)

    async def hear_about(self, topic: str, word: str) -> None:
        self.heard += (f"{topic} {word}",)

    async def hear(self, word: str) -> None:
        self.heard += (word,)

    async def tell(self, *words: str) -> None:
        for word in words:
            self.publish("news", word)

    async def block(self, path: str) -> None:
        os.mkdir(path)
        while os.path.exists(path):
            time.sleep(0.01)

    async def die(self) -> None:
        os._exit(3)

    async def who(self) -> str:
        return self.caller
