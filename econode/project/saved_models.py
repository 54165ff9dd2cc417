"""Finds the saved models among a run's changes: weights, and the files that describe them.

New weights beside old settings give wrong answers without an error, and so does the reverse. Unlike
the sets of `file_sets`, a model may share its folder with unrelated files, which are not part of
it. Paths are relative to the project.
"""

import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from functools import cache
from typing import NamedTuple

from econode.project.file_kinds import has_source_suffix, list_result_folders
from econode.text.patterns import compile_later

_WEIGHTS = compile_later(
    r"""(?ix) \.(safetensors|gguf|ggml|onnx|ort|tflite|keras|pt|pth|ckpt|mlmodel|pdparams|ubj|cbm)$
    | \.onnx[._]data$ | \.data-\d+-of-\d+$
    """
)
_ARRAYS = compile_later(r"(?i)\.(np[yz]|h5|hdf5|msgpack|bin|pb|pkl|pickle|joblib)$")
"""Formats that hold either weights or ordinary data."""
_MODEL_WORD = compile_later(r"(?i)model|weight|checkpoint|ckpt|adapter|(^|[^a-z])params")
_SETTINGS = compile_later(r"(?i)\.(json|ya?ml|toml|cfg|ini|pbtxt|jinja)$")
_DESCRIPTION = compile_later(
    r"""(?ix) (config|tokeni[sz]er|vocab|spiece|sentencepiece|preprocess|scaler|template|label_?map
        |hparams|hyperparam|id2label|class_?names
        |(^|[^a-z])(cfg|settings|params|args|labels|classes|merges|tokens|modules|meta(data)?)(?![a-z])
    ) | (^|[-_.])index\.json$ | \.index$ | \.tiktoken$ | ^model\.(json|ya?ml)$
    """
)
"""Finds the names of the files that a program loads together with weights."""
_RECORDS = compile_later(r"(?i)\.(log|out|err|png|jpe?g|svg|pdf|html)$")
_PIPELINE_MARKS = (b"model_index.json", b"modules.json")
"""Diffusers and Sentence Transformers put these above the subfolders of one model."""
_TOP_MARKS = (b"config.json", b"config.yaml", b"config.pbtxt", b"tokenizer_config.json")


class SavedModel(NamedTuple):
    """The changed files of a model in `folder`. If one of the `members` is held, all must be.

    That also holds if one of the `neighbours` is: the other changed files beside the weights.
    """

    folder: bytes
    weights: set[bytes]
    members: set[bytes]
    neighbours: set[bytes]


def name_set(folder: bytes) -> bytes:
    """The root of the set of a folder's model. It is no path, so it names no whole folder."""
    return (folder or b".") + b"/"


def may_be_checkpoint(name: str) -> bool:
    """Whether a file has a format in which programs save their models."""
    return bool(_WEIGHTS.search(name) or _ARRAYS.search(name))


def is_model(path: str) -> bool:
    """Whether a file's format, or its name within a format of arrays, is that of a model."""
    name = os.path.basename(path)
    return bool(_WEIGHTS.search(name) or (_ARRAYS.search(name) and _MODEL_WORD.search(name)))


class ModelFinder:
    """`exists` says whether any version of the project has a path.

    The *general* folders are the root, the `working_folder`, and their folders for results. In
    those, only its name makes a file part of a model.
    """

    def __init__(self, exists: Callable[[bytes], bool], working_folder: bytes = b"") -> None:
        self._exists = exists
        results = map(os.fsencode, list_result_folders(os.fsdecode(working_folder)))
        self._general = {b"", working_folder, *results}

    def find(self, changed: Collection[bytes]) -> list[SavedModel]:
        """The models whose weights are among these `changed` files."""
        by_folder = defaultdict[bytes, list[bytes]](list)
        for path in changed:
            by_folder[os.path.dirname(path)].append(path)

        @cache
        def is_top(folder: bytes) -> bool:
            if self._has_any(folder, _PIPELINE_MARKS):
                return True
            if folder in self._general:
                return False
            is_described = any(map(_is_description, by_folder.get(folder, ())))
            return is_described or self._has_any(folder, _TOP_MARKS)

        models: dict[bytes, SavedModel] = {}
        for folder, paths in by_folder.items():
            if weights := self._list_weights(folder, paths):
                top = min(filter(is_top, _climb(folder)), key=len, default=folder)
                model = models.setdefault(top, SavedModel(top, set(), set(), set()))
                model.weights.update(weights)
                model.neighbours.update(paths, by_folder.get(top, ()))
        for folder, paths in by_folder.items() if models else ():
            tops = (x for x in _climb(folder) if x in models)
            for top in tops:
                if top == folder or top not in self._general or is_top(top):
                    model = models[top]
                    model.members.update(x for x in paths if self._belongs(x, model))
                    break
        return [x._replace(neighbours=x.neighbours - x.members) for x in models.values()]

    def _list_weights(self, folder: bytes, paths: list[bytes]) -> list[bytes]:
        names = {path: _get_name(path) for path in paths}
        weights = [path for path, name in names.items() if _WEIGHTS.search(name)]
        arrays = [path for path, name in names.items() if _ARRAYS.search(name)]
        if arrays and folder not in self._general:
            has_settings = any(map(_SETTINGS.search, names.values()))
            if has_settings or _MODEL_WORD.search(_get_name(folder)):
                return weights + arrays
        return weights + [path for path in arrays if _MODEL_WORD.search(names[path])]

    def _belongs(self, path: bytes, model: SavedModel) -> bool:
        if path in model.weights or _is_description(path):
            return True
        is_beside = path in model.neighbours and os.path.dirname(path) not in self._general
        return is_beside and _SETTINGS.search(_get_name(path)) is not None

    def _has_any(self, folder: bytes, names: tuple[bytes, ...]) -> bool:
        return any(self._exists(os.path.join(folder, name)) for name in names)


def _is_description(path: bytes) -> bool:
    name = _get_name(path)
    if not _DESCRIPTION.search(name):
        return False
    return not (name.startswith(".") or has_source_suffix(name) or _RECORDS.search(name))


def _get_name(path: bytes) -> str:
    return os.fsdecode(os.path.basename(path))


def _climb(folder: bytes) -> Iterator[bytes]:
    """A folder and those above it, up to the root."""
    yield folder
    while folder:
        yield (folder := os.path.dirname(folder))
