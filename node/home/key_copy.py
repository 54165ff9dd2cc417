"""The mark that a home's key exists in a second place. Until then, the owner is reminded."""

from econode.machine.syncing import write_atomic
from node.home.folder import Home
from node.machine.files import PRIVATE_MODE

FILE = "key-copied.json"
FILE_BYTES_MAX = 1 << 10
REMINDER = "no copy of it is known, and your credits are lost with it"
REMEDY = "econode ledger backup FILE --with-key"
_CONTENT = b'{"version": 1}\n'


def note_key_copied(home: Home) -> None:
    """Raises OSError."""
    write_atomic(home.path / FILE, _CONTENT, mode=PRIVATE_MODE)


def lacks_key_copy(home: Home) -> bool:
    return home.key_path.exists() and not (home.path / FILE).exists()
