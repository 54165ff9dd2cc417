"""Decides which of an image's variables and files stay at home, as supposed secrets."""

import os
import re

from econode.formats.commands.manifest import Kind, list_parents
from econode.images.cache import Image
from econode.project.environment_secrets import Secrets, contains_credentials, is_secret_variable
from econode.project.filtering import is_key_file

_PUBLIC_NAME = re.compile(r"(^|_)(GPG_KEYS?|PUBLIC_KEY|SHA\d*(SUM)?|CHECKSUM|COMMIT|VERSION)(_|$)")
"""Official images have such variables, whose values look like keys."""
_SWITCH = re.compile(r"(?i)[01]|true|false|yes|no|on|off|none|trust")
_HOME = re.compile(rb"root|home/[^/]+")


def split_variables(image: Image) -> tuple[dict[str, str], list[str]]:
    """The variables that go, and the names of those that stay."""
    secrets = Secrets(os.environ)
    pairs = (text.partition("=") for text in image.settings.env or ())
    variables = {name: value for name, _, value in pairs if name}
    withheld = sorted(name for name in variables if _is_secret(name, variables[name], secrets))
    return {name: variables[name] for name in variables.keys() - set(withheld)}, withheld


def _is_secret(name: str, value: str, secrets: Secrets) -> bool:
    is_path = re.fullmatch(r"(/[a-z][\w.+-]*(/[\w.+-]*)*:?)+", value, re.ASCII)
    if is_path or _PUBLIC_NAME.search(name) or _SWITCH.fullmatch(value):
        return contains_credentials(os.fsencode(value), secrets)
    return is_secret_variable(name, value, secrets)


def list_secret_files(image: Image) -> list[bytes]:
    """Paths such as `root/.ssh` and `app/.env`: in a home directory, or in the working folder.

    Elsewhere, such names belong to libraries and their tests.
    """
    working_folder = os.fsencode(image.settings.working_dir or "").strip(b"/")
    found = []
    for entry, _ in image.files:
        folder, _, name = entry.path.rpartition(b"/")
        is_private = folder == working_folder or (
            folder.startswith((b"root", b"home/")) and _HOME.fullmatch(folder)
        )
        if is_private and (entry.content or entry.kind is Kind.FOLDER) and is_key_file(name):
            found.append(entry.path)
    return [path for path in found if set(found).isdisjoint(list_parents(path))]
