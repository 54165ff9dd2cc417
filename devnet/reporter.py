"""Shows the progress of a devnet: a live view on a terminal, plain lines elsewhere."""

import time
from typing import Protocol, TextIO

from rich.console import Console
from rich.live import Live

from devnet.view import Scene, SceneView, format_line

LIVE_EVERY_S = 0.25
LINE_EVERY_S = 2.0


class DevnetReporter(Protocol):
    """Displays snapshots of the devnet (scenes), and may skip some.

    `tell` prints a line that stays. `close` restores the terminal.
    """

    def show(self, scene: Scene) -> None: ...

    def tell(self, text: str) -> None: ...

    def close(self) -> None: ...


class LiveReporter:
    """A view on a terminal that is redrawn in place."""

    def __init__(self, console: Console) -> None:
        self._live = Live(console=console, auto_refresh=False, redirect_stdout=False)
        self._next_s = 0.0
        self._started = False

    def show(self, scene: Scene) -> None:
        now_s = time.monotonic()
        if now_s < self._next_s:
            return
        self._next_s = now_s + LIVE_EVERY_S
        if not self._started:
            self._live.start()
            self._started = True
        self._live.update(SceneView(scene), refresh=True)

    def tell(self, text: str) -> None:
        """Print a line above the live view, which is redrawn below it."""
        self._live.console.print(text, markup=False, highlight=False, soft_wrap=True)

    def close(self) -> None:
        if self._started:
            self._live.stop()
            self._started = False


class PlainReporter:
    """Prints a line when the step changes, and every LINE_EVERY_S if there is something new."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._next_s = 0.0
        self._step = ""
        self._told: object = None

    def show(self, scene: Scene) -> None:
        now_s = time.monotonic()
        news = (scene.step, dict(scene.counts), [node.state for node in scene.nodes])
        if news == self._told or (scene.step == self._step and now_s < self._next_s):
            return
        self._next_s = now_s + LINE_EVERY_S
        self._step = scene.step
        self._told = news
        print(format_line(scene), file=self._stream, flush=True)

    def tell(self, text: str) -> None:
        print(text, file=self._stream, flush=True)

    def close(self) -> None:
        """Nothing to restore."""
