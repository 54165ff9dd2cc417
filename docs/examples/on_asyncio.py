"""Several tasks at once on asyncio. A failure says why; the others go on."""

import asyncio

import econode

TEXTS = ["to be", "or not", "to be, that is the question"]


async def main() -> None:
    async with econode.connect() as node:
        tasks = [node.run("word-count", text) for text in TEXTS]
        for text, result in zip(TEXTS, await asyncio.gather(*tasks), strict=True):
            print(text, "->", result.decode())
        try:
            await node.run("mind-reading", "what am I thinking of?")
        except econode.Error as error:
            print("refused:", error)


asyncio.run(main())
