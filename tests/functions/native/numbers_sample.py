"""Computes with numpy, pandas and scikit-learn; as a program, writes the encoded results."""

import sys

from econode import values


def compute():
    import numpy as np
    import pandas as pd
    from sklearn.linear_model import LogisticRegression, Ridge

    random = np.random.default_rng(1)
    table, keys = random.normal(size=(300, 24)), random.integers(0, 7, 300)
    frame = pd.DataFrame({"key": keys, "value": table[:, 0]})
    ill_scaled = table * np.logspace(-2, 3, 24)
    return {
        "matmul": table.T @ table,
        "svd": np.linalg.svd(table, compute_uv=False),
        "exp": np.exp(table),
        "sin32": np.sin(table.astype("float32")),
        "ties": np.argsort(keys),
        "groups": frame.groupby("key")["value"].agg(["mean", "std"]),
        "sorted": frame.sort_values("key"),
        "ridge": Ridge().fit(table, keys).coef_,
        "logistic": LogisticRegression(max_iter=40).fit(ill_scaled, keys > 3).coef_,
        "set": list({"a", "b", "c", "d", "e", "f"}),
    }


if __name__ == "__main__":
    sys.stdout.buffer.write(values.encode(compute()))
