"""An ordinary program for trying `econode exec`. It needs only Python's standard library.

It fits a line to noisy points by gradient descent, and writes the loss of each epoch as a table
and as a plot.
"""

import csv
import random
from pathlib import Path

EPOCHS = 40
LEARNING_RATE = 0.05
POINTS = 100_000

Point = tuple[float, float]


def make_points() -> list[Point]:
    noise = random.Random(1)  # a fixed seed gives every machine the same results
    inputs = (2 * noise.random() - 1 for _ in range(POINTS))
    return [(x, 3 * x + 1 + noise.random() - 0.5) for x in inputs]


def train(points: list[Point]) -> list[float]:
    """The mean squared error in each epoch."""
    slope = offset = 0.0
    losses = []
    for _ in range(EPOCHS):
        loss = slope_gradient = offset_gradient = 0.0
        for x, y in points:
            error = slope * x + offset - y
            loss += error * error
            slope_gradient += 2 * error * x
            offset_gradient += 2 * error
        slope -= LEARNING_RATE * slope_gradient / len(points)
        offset -= LEARNING_RATE * offset_gradient / len(points)
        losses.append(loss / len(points))
    return losses


def write_table(path: Path, losses: list[float]) -> None:
    with path.open("w", newline="") as file:
        table = csv.writer(file)
        table.writerow(["epoch", "loss"])
        table.writerows((epoch, f"{loss:.4f}") for epoch, loss in enumerate(losses, 1))


def write_plot(path: Path, losses: list[float]) -> None:
    highest = max(losses)
    curve = " ".join(
        f"{50 + 400 * index / (len(losses) - 1):.1f},{230 - 200 * loss / highest:.1f}"
        for index, loss in enumerate(losses)
    )
    path.write_text(f"""\
<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 480 270" font-family="sans-serif">
  <rect width="480" height="270" fill="white"/>
  <polyline points="50,30 50,230 450,230" fill="none" stroke="gray"/>
  <polyline points="{curve}" fill="none" stroke="steelblue" stroke-width="3"/>
  <text x="50" y="20">loss</text>
  <text x="44" y="40" text-anchor="end">{highest:.1f}</text>
  <text x="44" y="230" text-anchor="end">0</text>
  <text x="450" y="250" text-anchor="end">epoch {len(losses)}</text>
</svg>
""")


def main() -> None:
    losses = train(make_points())
    results = Path("results")
    results.mkdir(exist_ok=True)
    write_table(results / "loss.csv", losses)
    write_plot(results / "loss.svg", losses)
    print(f"the loss fell from {losses[0]:.2f} to {losses[-1]:.2f} in {EPOCHS} epochs")


if __name__ == "__main__":
    main()
