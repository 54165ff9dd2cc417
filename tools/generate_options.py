"""Generate the class `CommandOptions` in econode/exec/handover.py from the declared options.

python tools/generate_options.py          write the class
python tools/generate_options.py --check  exit with 1 if it is out of date
"""

import ast
import sys
import textwrap
from collections.abc import Iterator

from generated import ROOT, write_or_check

sys.path.insert(0, str(ROOT))

from econode.exec.describe.forms import JOB, JOBS, SWITCH, Form
from econode.exec.describe.interfaces import describe_option, list_offered
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options

TARGET = ROOT / "econode/exec/handover.py"
HEAD = '''\
class CommandOptions(TypedDict, total=False):
    """The keyword arguments for starting a command. They mean the same as `econode exec`'s options.

    Nothing is ever asked, and inputs and checks run only at partners.

    Attributes:
'''
INSIDE = (
    "The id of a running job or workspace, in whose container the command runs as a step. Of the"
    " other options, only `env` applies then."
)


def spell_type(form: Form, may_be_none: bool) -> str:
    text = form.type.__name__ if isinstance(form.type, type) else str(form.type)
    text = text.replace("collections.abc.", "")
    if form.bounds:
        bounds = ", ".join(f"{name}={value!r}" for name, value in form.bounds.items())
        text = f"Annotated[{text}, msgspec.Meta({bounds})]"
    return f"{text} | None" if may_be_none else text


def list_keywords() -> Iterator[tuple[str, str, str]]:
    """The name, type and help of each keyword."""
    omitted = Options(argv=())
    for field, (name, form, _) in list_offered(Interface.PYTHON).items():
        default = getattr(omitted, field)
        is_plain = (default in ((), {}) and form is not JOBS) or (
            form is SWITCH and default is False
        )
        yield name, spell_type(form, not is_plain), describe_option(Interface.PYTHON, field)
    yield "inside", spell_type(JOB, True), INSIDE


def render_class() -> str:
    keywords = list(list_keywords())
    indents = {"initial_indent": " " * 8, "subsequent_indent": " " * 12}
    helps = [textwrap.fill(f"{name}: {text}", 100, **indents) for name, _, text in keywords]
    fields = [f"    {name}: {type_}" for name, type_, _ in keywords]
    return HEAD + "\n".join([*helps, '    """', "", *fields])


def main() -> int:
    source = TARGET.read_text(encoding="utf-8")
    found = next(x for x in ast.parse(source).body if getattr(x, "name", "") == "CommandOptions")
    lines = source.splitlines()
    lines[found.lineno - 1 : found.end_lineno] = [render_class()]
    return write_or_check("\n".join(lines) + "\n", TARGET)


if __name__ == "__main__":
    sys.exit(main())
