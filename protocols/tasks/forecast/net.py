"""A tiny neural net that learns one quantile, an example at a time."""

from collections.abc import Sequence
from math import sin, sqrt, tanh
from operator import mul

HIDDEN_UNITS = 8
_LEARNING_RATE = 0.05
_LEARNING_RATE_MIN = 0.002


class Net:
    """A net with one hidden layer and a skip connection. Inputs and target should lie near 0."""

    def __init__(self, inputs: int, quantile: float) -> None:
        self._quantile = quantile
        self._steps = 0
        # The initial weights need only differ from each other. Fixed ones make runs repeatable.
        self._hidden_weights = [
            [sin(7 * (i + 1) * (j + 2)) for j in range(inputs + 1)] for i in range(HIDDEN_UNITS)
        ]
        self._output_weights = [0.0] * (HIDDEN_UNITS + inputs + 1)

    def predict(self, inputs: Sequence[float]) -> float:
        return float(sum(map(mul, self._output_weights, self._activate(inputs), strict=False)))

    def learn(self, inputs: Sequence[float], target: float) -> None:
        """Take one gradient step on the pinball loss, where outliers weigh no more than others."""
        activations = self._activate(inputs)
        self._steps = self._steps + 1
        is_above = sum(map(mul, self._output_weights, activations, strict=False)) > target
        slope = self._quantile - 1 if is_above else self._quantile
        learning_rate = max(_LEARNING_RATE_MIN, _LEARNING_RATE / sqrt(1 + self._steps / 20))
        step = slope * learning_rate
        for weights, output_weight, value in zip(
            self._hidden_weights, self._output_weights, activations, strict=False
        ):
            hidden_step = step * output_weight * (1 - value * value)
            weights[:] = [
                w + hidden_step * x
                for w, x in zip(weights, activations[HIDDEN_UNITS:], strict=True)
            ]
        self._output_weights = [
            w + step * x for w, x in zip(self._output_weights, activations, strict=True)
        ]

    def _activate(self, inputs: Sequence[float]) -> list[float]:
        """The output layer's inputs: the hidden units' values, the net's inputs, and a bias."""
        with_bias = [*inputs, 1.0]
        return [
            *(
                tanh(sum(map(mul, weights, with_bias, strict=False)))
                for weights in self._hidden_weights
            ),
            *with_bias,
        ]
