"""The classifiers of the benchmark scenario `market`, and the questions that they are asked.

They read scikit-learn's bundled images of digits. A seed splits those into a part for training and
a held-out part for questions. An answer depends only on the reader and the question, so the
scenario knows what each seller would have answered.
"""

import hashlib
import json
import random
from functools import cache
from importlib import import_module
from typing import Any, Literal, NamedTuple

import msgspec

TRAINING_IMAGES = 1_000
_DIGITS = 10
_SIDE = 8
_TREE_DEPTH = 6
"""The depth at which a decision tree reads about three digits in four."""

Model = Literal["none", "tree", "neighbours", "svm", "mirrored-svm"]


class DigitQuestion(NamedTuple):
    """One input of the capability, as JSON with its number and its image, and the right answer."""

    data: bytes
    truth: bytes


class DigitReader(msgspec.Struct, frozen=True):
    """A seller's way to read digits. From the question numbered `guesses_from` on, it guesses."""

    model: Model
    seed: int
    guesses_from: int | None = None

    def answer(self, data: bytes) -> bytes:
        question = json.loads(data)
        has_turned = self.guesses_from is not None and question["number"] >= self.guesses_from
        if self.model == "none" or has_turned:
            digest = hashlib.sha256(self.model.encode() + data).digest()
            return b"%d" % (int.from_bytes(digest) % _DIGITS)
        return b"%d" % _train(self.model, self.seed).predict([question["image"]])[0]


def list_questions(seed: int, numbers: range, *, is_mirrored: bool = False) -> list[DigitQuestion]:
    """The questions with these numbers, each on another held-out image."""
    held_out = _shuffle_images(seed)[TRAINING_IMAGES:]
    questions = []
    for number in numbers:
        image, digit = held_out[number]
        data = json.dumps({"number": number, "image": _mirror(image) if is_mirrored else image})
        questions.append(DigitQuestion(data.encode(), b"%d" % digit))
    return questions


@cache
def _shuffle_images(seed: int) -> list[tuple[list[int], int]]:
    images, digits = import_module("sklearn.datasets").load_digits(return_X_y=True)
    labelled = list(zip(images.astype(int).tolist(), digits.tolist(), strict=True))
    random.Random(seed).shuffle(labelled)
    return labelled


def _mirror(image: list[int]) -> list[int]:
    rows = (image[start : start + _SIDE] for start in range(0, len(image), _SIDE))
    return [pixel for row in rows for pixel in reversed(row)]


@cache
def _train(model: Model, seed: int) -> Any:
    match model:
        case "tree":
            trees = import_module("sklearn.tree")
            classifier = trees.DecisionTreeClassifier(max_depth=_TREE_DEPTH, random_state=seed)
        case "neighbours":
            classifier = import_module("sklearn.neighbors").KNeighborsClassifier(3)
        case _:
            classifier = import_module("sklearn.svm").SVC(gamma=0.001)
    training = _shuffle_images(seed)[:TRAINING_IMAGES]
    images = [_mirror(image) if model == "mirrored-svm" else image for image, _ in training]
    return classifier.fit(images, [digit for _, digit in training])
