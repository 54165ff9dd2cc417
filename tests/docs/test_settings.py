"""The manual's settings can be added to the `config.toml` that a node generates."""

import re
from pathlib import Path

from node.home.config_file import render_config

TOP = Path(__file__).parents[2]
HEADING = re.compile(r"(?m)^\[[a-z_.]+\]")


def test_no_example_repeats_a_table_of_the_generated_file():
    generated = set(HEADING.findall(render_config()))
    assert "[api.model_aliases]" in generated
    pages = {TOP / "README.md", *TOP.glob("docs/**/*.md")} - set(TOP.glob("docs/adr/*"))
    pages.remove(TOP / "docs/reference/config.md")  # it shows the whole file
    repeated = [
        (page.name, heading)
        for page in pages
        for example in re.findall(r"(?s)```toml\n(.*?)```", page.read_text())
        for heading in generated.intersection(HEADING.findall(example))
    ]
    assert repeated == []
