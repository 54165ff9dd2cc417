"""How vLLM and SGLang report the probabilities of an answer's tokens. Both take the temperature and
the penalty from the model's generation_config.json, where a request has none.

- vLLM 0.36, `config/model.py`: `logprobs_mode` is `raw_logprobs` unless its owner has chosen
  `processed_logprobs`, which come after penalties, temperature and `top_p`, or `raw_logits`.
- SGLang 1.0, `srt/layers/sampler.py`: after penalties and temperature, except at temperature 0.
  Earlier releases give all tokens of a streamed chunk the first one's alternatives (issue 39260).
"""

import math

WAYS = "vllm", "vllm processed", "vllm logits", "sglang", "sglang chunks"
DEFAULTS = {"temperature": 0.6, "repetition_penalty": 1.05, "top_p": 0.8}
CHUNK_TOKENS = 3
_USUAL_LOGIT = 20


def report(way, asked, tokens):
    """Yield the `tokens`, which have the model's own probabilities, as such a server has them."""
    temperature, penalty, top_p = ((DEFAULTS | asked)[name] for name in DEFAULTS)
    seen, named = set(), []
    for number, token in enumerate(tokens):
        values = {x["token"]: x["logprob"] for x in token["top_logprobs"]}
        if way == "vllm logits":
            values = {text: value + _USUAL_LOGIT for text, value in values.items()}
        elif way.startswith(("sglang", "vllm processed")):
            loss = _USUAL_LOGIT * (1 - 1 / penalty)
            values = {x: (y - loss * (x in seen)) / (temperature or 1) for x, y in values.items()}
            is_plain = temperature in (0, 1) and penalty == 1 and top_p == 1
            kept = top_p if way == "vllm processed" and temperature else 1
            values = values if is_plain else _normalize(values, kept)
        if not (way == "sglang chunks" and asked.get("stream") and number % CHUNK_TOKENS):
            ranked = sorted(values.items(), key=lambda pair: -pair[1])
            named = [
                {"token": x, "logprob": y} for x, y in ranked[: asked.get("top_logprobs") or 0]
            ]
        seen.add(token["token"])
        yield {"token": token["token"], "logprob": token["logprob"], "top_logprobs": named}


def _normalize(values, top_p):
    best = max(values.values())
    odds = {token: math.exp(value - best) for token, value in values.items()}
    kept, total = [], sum(odds.values())
    for token in sorted(odds, key=odds.get, reverse=True):
        kept += [token] if sum(map(odds.get, kept)) < top_p * total else []
    shift = best + math.log(sum(map(odds.get, kept)))
    return {token: values[token] - shift if token in kept else -9999.0 for token in values}
