"""Decides which of an image's variables and files stay at home, as supposed secrets."""

import os
import re
from collections.abc import Iterable

from econode.exec.folders.project import SECRET_SEARCH_BYTES
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.exec.images.cache import OpenImage
from econode.project.environment_secrets import Secrets, contains_credentials, is_secret_variable
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import Omission, is_key_file, judge_name

_PUBLIC_NAME = re.compile(r"(^|_)(GPG_KEYS?|PUBLIC_KEY|SHA\d*(SUM)?|CHECKSUM|COMMIT|VERSION)(_|$)")
"""Official images have such variables, whose values look like keys."""
_PRIVATE_NAME = re.compile("TOKEN|SECRET|PASS")
_OWN_FOLDERS = {b"dev", b"run", b"tmp"}
_SWITCH = re.compile(r"(?i)[01]|true|false|yes|no|on|off|none|trust")
_COUNT = re.compile(r"\d{1,7}")
_PASSWORD_NAME = re.compile(r"SECRET|PASS|PWD|(^|_)(PIN|TOKEN|KEY)$")
_CREDENTIALS = frozenset(
    b"""
    .git-credentials .cache/huggingface/token .cache/huggingface/stored_tokens .huggingface/token
    .config/gh/hosts.yml .config/glab-cli/config.yml .config/hub .config/git/credentials
    .config/gcloud .config/rclone/rclone.conf .config/containers/auth.json .config/kaggle
    .config/composer/auth.json .composer/auth.json .config/pypoetry/auth.toml .config/op
    .config/doctl .config/sops .config/helm/registry .local/share/keyrings
    .local/share/python_keyring .cargo/credentials .cargo/credentials.toml .gem/credentials
    .local/share/gem/credentials .terraform.d/credentials.tfrc.json .oci .mc/config.json
    """.split()
)
"""Below a home directory, the paths that exist to hold credentials."""
_SETTINGS = frozenset(
    b"""
    .pip/pip.conf .config/pip/pip.conf .config/uv/uv.toml .condarc .mambarc .npmrc .yarnrc
    .yarnrc.yml .gitconfig .config/git/config .m2/settings.xml .gradle/gradle.properties
    .cargo/config.toml .bundle/config .config/wandb/settings .wgetrc .curlrc .Rprofile
    """.split()
)
"""Settings files below a home directory. One is withheld only if it holds a secret."""
_LOGIN = re.compile(
    rb"(?im)(_auth(token)?|npmAuth\w+|_password)( *[=:] *[\"']?|\"? +\")[^\s\"'$]"
    rb"|https?://[^/\s@$]+@"
    rb"|^BUNDLE_\w+__\w+: *\"?[^\s\":/]+:[^\s\"/]"
    rb"|^[ \t]*(-u|(--)?(proxy-)?user)\b[ =:]+[^\s:]+:\S"
)
"""In such a file, any literal value in these places is a secret, however plain it looks."""
_SYSTEM_SETTINGS = (b"etc/pip.conf", b"etc/xdg/pip/pip.conf", b"etc/npmrc", b"etc/gitconfig")
_HOME = re.compile(rb"root|home/[^/]+")


def split_variables(image: OpenImage) -> tuple[dict[str, str], list[str]]:
    """The variables that go, and the names of those that stay."""
    secrets = Secrets(os.environ)
    variables = image.variables
    tops = {entry.path for entry, _ in image.files if b"/" not in entry.path} | _OWN_FOLDERS
    withheld = sorted(x for x in variables if _is_secret(x, variables[x], secrets, tops))
    return {name: variables[name] for name in variables.keys() - set(withheld)}, withheld


def _is_secret(name: str, value: str, secrets: Secrets, tops: set[bytes]) -> bool:
    """`tops` are the names in the image's root. A key in base64 may begin with a slash, too."""
    is_path = value.startswith("/") and os.fsencode(re.split("[/:]", value)[1]) in tops
    is_public = _PUBLIC_NAME.search(name) and not _PRIVATE_NAME.search(name.upper())
    is_count = _COUNT.fullmatch(value) and not _PASSWORD_NAME.search(name.upper())
    if is_path or is_public or is_count or _SWITCH.fullmatch(value):
        return contains_credentials(os.fsencode(value), secrets)
    return is_secret_variable(name, value, secrets)


def _has_private_name(entry: ManifestEntry, name: bytes) -> bool:
    if is_key_file(name) or judge_name(name) is Omission.VERSION_CONTROL:
        return True
    is_data = entry.kind is EntryKind.FILE and not has_source_suffix(os.fsdecode(name))
    return is_data and judge_name(name) is Omission.SECRET


def list_secret_files(image: OpenImage, own_home: bytes = b"") -> list[bytes]:
    """Paths such as `root/.ssh` and `app/.env`: below a home directory, or in the working folder.

    Elsewhere, such names belong to libraries and their tests.
    """
    working_folder = os.fsencode(image.settings.working_dir or "").strip(b"/")
    homes = {x.path for x, _ in image.files if len(x.path) < 300 and _HOME.fullmatch(x.path)}
    homes |= {working_folder, own_home.strip(b"/")}
    secrets = Secrets(os.environ)

    def list_below_homes(paths: Iterable[bytes]) -> set[bytes]:
        return {os.path.join(home, path) for home in homes for path in paths}

    settings = list_below_homes(_SETTINGS).union(_SYSTEM_SETTINGS)
    credentials = list_below_homes(_CREDENTIALS)
    found = []
    for entry, _ in image.files:
        folder, _, name = entry.path.rpartition(b"/")
        if entry.path in settings:
            is_secret = _has_credentials(image.read_file(entry.path, SECRET_SEARCH_BYTES), secrets)
        else:
            is_private = folder in homes
            is_secret = entry.path in credentials or (is_private and _has_private_name(entry, name))
        if is_secret and (entry.content or entry.kind is EntryKind.FOLDER):
            found.append(entry.path)
    return [path for path in found if set(found).isdisjoint(list_parents(path))]


def _has_credentials(content: bytes, secrets: Secrets) -> bool:
    return bool(_LOGIN.search(content)) or contains_credentials(content, secrets)
