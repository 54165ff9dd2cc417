"""Imported first by an example: exits with the remedy if this Python lacks one of its packages."""

import sys
from importlib.util import find_spec

_missing = [name for name in ("econode", "numpy", "sklearn") if find_spec(name) is None]
if _missing:
    raise SystemExit(
        f"this example needs {', '.join(_missing)}, which {sys.executable} lacks; "
        "in Econode's clone, run `make setup-examples`, and then the example with .venv/bin/python"
    )
