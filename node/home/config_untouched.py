"""Recognizes old default limits that an earlier `econode init` wrote into config.toml.

Earlier releases wrote every default into the file. Such a line is not the owner's choice, so
today's default replaces it. It is recognized by its old value together with the old comment above
it.
"""

from typing import Any

from node.home.config_lines import find_lines

_OLD_DEFAULTS: dict[tuple[str, str], tuple[str, str]] = {
    ("agent", "workers"): ("1", "it towards the number of cores."),
    ("limits", "wall_s"): ("15.0", "chose none."),
    ("limits", "cpu_s"): ("15", "CPU seconds: ends an endless loop."),
    ("limits", "memory_bytes"): ("536870912", "several fit beside the node on a small machine."),
    ("limits", "output_bytes_max"): ("1048576", "before it fills the memory of the node."),
    ("limits", "processes_max"): ("512", "above what the user runs already: ends a fork bomb."),
    ("limits", "files_max"): ("256", "Files open at once."),
    ("limits", "file_bytes_max"): ("67108864", "Size of each file a run writes, in bytes."),
}
"""The old defaults, by section and key: the value as it was written, and the end of the comment
above it.
"""


def drop_old_defaults(values: dict[str, Any], text: str) -> None:
    """Remove the unchanged old defaults from `values`, the content of the valid TOML `text`."""
    if not any(comment in text for _, comment in _OLD_DEFAULTS.values()):
        return
    # Padded so that `lines[n]` is the line above line n, which counts from 1.
    lines = ["", "", *(line.strip() for line in text.split("\n"))]
    numbers = find_lines(text)
    for (section, key), (value, comment) in _OLD_DEFAULTS.items():
        number = numbers.get((section, key))
        if number is None or not isinstance(values[section], dict):
            continue
        line_above, key_line = lines[number : number + 2]
        if key_line == f"{key} = {value}" and line_above.endswith(comment):
            del values[section][key]
