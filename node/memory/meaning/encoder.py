"""A BERT sentence encoder in numpy. Only the worker process imports it."""

import json
from collections.abc import Sequence
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any

import numpy
from numpy.typing import NDArray
from safetensors.numpy import load_file
from tokenizers import Tokenizer, Truncation

TOKENS_MAX = 256
"""The most tokens of a note or question that the model reads."""

_Floats = NDArray[Any]


class Encoder:
    """Turns texts into embedding vectors, with the BERT model stored in `folder` as config.json,
    tokenizer.json and model.safetensors.
    """

    def __init__(self, folder: Path, uses_cls_pooling: bool) -> None:
        config = json.loads((folder / "config.json").read_text())
        architecture = config.get("model_type"), config.get("hidden_act")
        if architecture != ("bert", "gelu"):
            raise ValueError(f"expected a model of the type bert with gelu, got {architecture}")
        self._layers = config["num_hidden_layers"]
        self._heads = config["num_attention_heads"]
        self._epsilon = config["layer_norm_eps"]
        self._uses_cls_pooling = uses_cls_pooling
        self._weights = {
            name.removeprefix("bert."): numpy.asarray(values, numpy.float32)
            for name, values in load_file(folder / "model.safetensors").items()
        }
        tokenizer = Tokenizer.from_file(folder / "tokenizer.json")
        tokenizer.padding = None
        tokenizer.truncation = Truncation(min(TOKENS_MAX, config["max_position_embeddings"]))
        self._tokenizer = tokenizer.compile()

    def encode(self, texts: Sequence[str]) -> _Floats:
        """Return one unit vector for each text. The tokens of all texts are stacked into one
        matrix, so that each layer multiplies them together.
        """
        tokens = [self._tokenizer.encode(text).ids for text in texts]
        spans = list(pairwise([0, *accumulate(map(len, tokens))]))
        positions = numpy.concatenate([numpy.arange(len(ids)) for ids in tokens])
        hidden = self._normalise(
            "embeddings",
            self._weights["embeddings.word_embeddings.weight"][numpy.concatenate(tokens)]
            + self._weights["embeddings.position_embeddings.weight"][positions]
            + self._weights["embeddings.token_type_embeddings.weight"][0],
        )
        for number in range(self._layers):
            hidden = self._run_layer(f"encoder.layer.{number}", hidden, spans)
        pooled = numpy.stack(
            [
                hidden[start] if self._uses_cls_pooling else hidden[start:end].mean(0)
                for start, end in spans
            ]
        )
        return pooled / numpy.linalg.norm(pooled, axis=1, keepdims=True)

    def _run_layer(self, layer: str, hidden: _Floats, spans: list[tuple[int, int]]) -> _Floats:
        queries, keys, values = (
            self._project(f"{layer}.attention.self.{name}", hidden)
            .reshape(len(hidden), self._heads, -1)
            .swapaxes(0, 1)
            for name in ("query", "key", "value")
        )
        attended = numpy.empty_like(hidden)
        for start, end in spans:
            scores = queries[:, start:end] @ keys[:, start:end].swapaxes(1, 2)
            scores = numpy.exp((scores - scores.max(2, keepdims=True)) / keys.shape[2] ** 0.5)
            mixed = scores / scores.sum(2, keepdims=True) @ values[:, start:end]
            attended[start:end] = mixed.swapaxes(0, 1).reshape(end - start, -1)
        output = f"{layer}.attention.output"
        hidden = self._normalise(output, hidden + self._project(f"{output}.dense", attended))
        intermediate = self._project(f"{layer}.intermediate.dense", hidden)
        # The GELU activation, by its tanh approximation, because numpy lacks `erf`.
        intermediate *= 0.5 + 0.5 * numpy.tanh(
            intermediate * (0.7978845608 + 0.0356774081 * intermediate * intermediate)
        )
        output = f"{layer}.output"
        return self._normalise(output, hidden + self._project(f"{output}.dense", intermediate))

    def _project(self, name: str, hidden: _Floats) -> _Floats:
        return hidden @ self._weights[f"{name}.weight"].T + self._weights[f"{name}.bias"]

    def _normalise(self, name: str, hidden: _Floats) -> _Floats:
        hidden = hidden - hidden.mean(1, keepdims=True)
        hidden /= numpy.sqrt((hidden * hidden).mean(1, keepdims=True) + self._epsilon)
        weights = self._weights
        return hidden * weights[f"{name}.LayerNorm.weight"] + weights[f"{name}.LayerNorm.bias"]
