"""Lets libp2p load where coincurve or miniupnpc is not installed, as on Python 3.14.

libp2p imports both whenever it is loaded, for secp256k1 keys and UPnP. A node uses neither. The one
module of libp2p that imports a missing library is replaced by one whose classes refuse all work.
"""

import sys
from importlib.util import find_spec
from types import ModuleType

_NEEDS = {
    "coincurve": ("libp2p.crypto.secp256k1", ("Secp256k1PublicKey", "Secp256k1PrivateKey")),
    "miniupnpc": ("libp2p.discovery.upnp.upnp", ("UpnpManager",)),
}
"""For each library, the module that imports it, and the classes that libp2p imports from there."""


def replace_missing() -> None:
    """Replace the modules whose library is missing. Call it before libp2p is imported."""
    for library, (name, classes) in _NEEDS.items():
        if name not in sys.modules and find_spec(library) is None:
            module = sys.modules[name] = ModuleType(name, f"Needs {library}; see {__name__}.")
            vars(module).update({each: _make_refusing(each, library) for each in classes})


def _make_refusing(name: str, library: str) -> type:
    def refuse(*_: object) -> None:
        # coincurve raises ValueError for a malformed key, so libp2p treats a peer's key as one.
        raise ValueError(f"libp2p's {name} needs the package {library}, which is not installed")

    return type(name, (), {"__init__": refuse, "from_bytes": staticmethod(refuse)})
