"""Installs and describes the embedding model in a node's home (its data directory). Only the
owner's command downloads a model; the running node never does."""

import hashlib
import json
import shutil
import tempfile
from pathlib import Path

import msgspec

from node.problem import Problem
from node.text.causes import name_cause

FOLDER = "model"
DEFAULT = "intfloat/e5-small-v2"
_FILES = ("config.json", "tokenizer.json", "model.safetensors")
_POOLING = "1_Pooling/config.json"
_CARD = "card.json"


class EmbeddingCard(msgspec.Struct, frozen=True):
    """Describes the installed embedding model: its name, and how to apply it.

    `digest` identifies the model's files and usage. When it changes, all notes are embedded again.
    """

    name: str
    digest: str
    question_prefix: str
    note_prefix: str
    pools_first: bool
    """Whether a text's vector is that of its first token (CLS pooling), not the mean of all."""


def read_card(home: Path) -> EmbeddingCard | None:
    """The card of the home's model, if it has one. Raises OSError or msgspec.DecodeError."""
    try:
        return msgspec.json.decode((home / FOLDER / _CARD).read_bytes(), type=EmbeddingCard)
    except FileNotFoundError:
        return None


def install(home: Path, source: str) -> EmbeddingCard:
    """Install the model `source`: copy it from that folder, or download it from the Hugging Face
    hub. It is tested first, and the earlier model stays installed if that fails. Raises Problem.
    """
    with tempfile.TemporaryDirectory(dir=home, prefix=".model-") as scratch:
        folder = Path(source) if Path(source).is_dir() else _download(source, Path(scratch) / "hub")
        if missing := [name for name in _FILES if not (folder / name).is_file()]:
            raise _unfit_model_problem(source, f"it lacks {' and '.join(missing)}")
        staged = Path(scratch) / FOLDER
        staged.mkdir()
        for name in _FILES:
            shutil.copyfile(folder / name, staged / name)
        try:
            card = _make_card(source, folder)
            _smoke_test(staged, card)
        except Exception as error:  # tokenizers and safetensors raise bare Exceptions
            raise _unfit_model_problem(source, name_cause(error)) from None
        (staged / _CARD).write_bytes(msgspec.json.encode(card))
        remove(home)
        staged.rename(home / FOLDER)
    return card


def remove(home: Path) -> None:
    if (home / FOLDER).exists():
        (home / FOLDER / _CARD).unlink(missing_ok=True)
        shutil.rmtree(home / FOLDER)


def _download(name: str, folder: Path) -> Path:
    from huggingface_hub import snapshot_download

    try:
        snapshot_download(name, allow_patterns=[*_FILES, _POOLING], local_dir=folder)
    except Exception as error:  # the hub's client passes on the errors of several libraries
        raise Problem(
            "no-model",
            f"{name!r} is not a folder, and its download failed: {name_cause(error)}",
            remedy=f"check the name and the connection, or give a folder with {', '.join(_FILES)}",
        ) from None
    return folder


def _make_card(source: str, folder: Path) -> EmbeddingCard:
    name = source
    if Path(source).is_dir():
        path = Path(source).resolve()
        name = path.name
        if path.parent.name == "snapshots":  # the hub's cache: models--OWNER--NAME/snapshots/COMMIT
            name = path.parent.parent.name.removeprefix("models--").replace("--", "/")
    pooling = json.loads((folder / _POOLING).read_text()) if (folder / _POOLING).exists() else {}
    # The E5 models were trained with these prefixes, which their files do not state.
    is_e5 = "e5" in name.lower().replace("/", "-").replace("_", "-").split("-")
    prefixes = ("query: ", "passage: ") if is_e5 else ("", "")
    pools_first = bool(pooling.get("pooling_mode_cls_token"))
    digest = hashlib.sha256(repr((prefixes, pools_first)).encode())
    for file_name in _FILES:
        with (folder / file_name).open("rb") as file:
            digest.update(hashlib.file_digest(file, "sha256").digest())
    return EmbeddingCard(name, digest.hexdigest(), *prefixes, pools_first)


def _smoke_test(folder: Path, card: EmbeddingCard) -> None:
    from node.memory.meaning.encoder import Encoder

    Encoder(folder, card.pools_first).encode(["a trial"])


def _unfit_model_problem(source: str, reason: str) -> Problem:
    return Problem(
        "unfit-model",
        f"the model {source!r} cannot be used: {reason}",
        remedy=f"choose a BERT sentence encoder with {', '.join(_FILES)}, such as {DEFAULT}",
    )
