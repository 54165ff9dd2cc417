"""A shopping list that outlives its machine: econode actor deploy shopping shopping.py"""

import econode


class Shopping(econode.Actor):
    wanted: dict[str, int] = {}

    async def add(self, item: str, count: int = 1) -> dict[str, int]:
        self.wanted[item] = self.wanted.get(item, 0) + count
        return self.wanted

    async def bought(self, item: str) -> dict[str, int]:
        print("bought", self.wanted.pop(item), item)
        return self.wanted
