"""A script that compiles the modules below one folder into another, and runs none of them.

It starts with the environment's Python, which may be as old as 3.8.
"""

import py_compile
import resource
import sys
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

_MEMORY_BYTES = 1 << 30


def _compile_all(source: Path, target: Path) -> None:
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES, _MEMORY_BYTES))
    mode = py_compile.PycInvalidationMode.CHECKED_HASH
    for path in source.rglob("*.py"):
        name = path.relative_to(source)
        is_compiled = Path(cache_from_source(str(path))).exists()
        if "tests" not in name.parts and path.is_file() and not is_compiled:
            compiled = cache_from_source(str(target / name))
            with suppress(py_compile.PyCompileError):  # an import would report it
                py_compile.compile(
                    str(path), compiled, str(name), doraise=True, invalidation_mode=mode
                )


if __name__ == "__main__":
    _compile_all(*map(Path, sys.argv[1:]))
