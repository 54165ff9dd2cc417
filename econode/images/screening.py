"""Decides which of an image's variables and files stay at home, as supposed secrets."""

import os
import re

from econode.formats.commands.manifest import Entry, Kind, list_parents
from econode.images.cache import Image
from econode.project.environment_secrets import Secrets, contains_credentials, is_secret_variable
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import Omission, is_key_file, judge_name

_PUBLIC_NAME = re.compile(r"(^|_)(GPG_KEYS?|PUBLIC_KEY|SHA\d*(SUM)?|CHECKSUM|COMMIT|VERSION)(_|$)")
"""Official images have such variables, whose values look like keys."""
_PRIVATE_NAME = re.compile("TOKEN|SECRET|PASS")
_OWN_FOLDERS = {b"dev", b"run", b"tmp"}
_SWITCH = re.compile(r"(?i)[01]|true|false|yes|no|on|off|none|trust")
_HOME = re.compile(rb"root|home/[^/]+")


def split_variables(image: Image) -> tuple[dict[str, str], list[str]]:
    """The variables that go, and the names of those that stay."""
    secrets = Secrets(os.environ)
    pairs = (text.partition("=") for text in image.settings.env or ())
    variables = {name: value for name, _, value in pairs if name}
    tops = {entry.path for entry, _ in image.files if b"/" not in entry.path} | _OWN_FOLDERS
    withheld = sorted(x for x in variables if _is_secret(x, variables[x], secrets, tops))
    return {name: variables[name] for name in variables.keys() - set(withheld)}, withheld


def _is_secret(name: str, value: str, secrets: Secrets, tops: set[bytes]) -> bool:
    """`tops` are the names in the image's root. A key in base64 may begin with a slash, too."""
    is_path = value.startswith("/") and os.fsencode(re.split("[/:]", value)[1]) in tops
    is_public = _PUBLIC_NAME.search(name) and not _PRIVATE_NAME.search(name.upper())
    if is_path or is_public or _SWITCH.fullmatch(value):
        return contains_credentials(os.fsencode(value), secrets)
    return is_secret_variable(name, value, secrets)


def _has_private_name(entry: Entry, name: bytes) -> bool:
    if is_key_file(name) or judge_name(name) is Omission.VERSION_CONTROL:
        return True
    is_data = entry.kind is Kind.FILE and not has_source_suffix(os.fsdecode(name))
    return is_data and judge_name(name) is Omission.SECRET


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
        if (
            is_private
            and (entry.content or entry.kind is Kind.FOLDER)
            and _has_private_name(entry, name)
        ):
            found.append(entry.path)
    return [path for path in found if set(found).isdisjoint(list_parents(path))]
