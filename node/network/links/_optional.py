"""Lets libp2p load without coincurve or miniupnpc, and without a name server.

libp2p needs them whenever it is loaded, for secp256k1 keys, UPnP and bootstrap peers. A node uses
none of these. Each module of libp2p that would fail is replaced by one whose classes refuse all
work.
"""

import sys
import warnings
from importlib.util import find_spec
from types import ModuleType

_OPTIONAL_LIBRARIES = {
    "coincurve": ("libp2p.crypto.secp256k1", ("Secp256k1PublicKey", "Secp256k1PrivateKey")),
    "miniupnpc": ("libp2p.discovery.upnp.upnp", ("UpnpManager",)),
}
"""For each library, the module that imports it, and the classes that libp2p imports from there."""
_AUTOTLS = {
    "libp2p.security.tls.autotls.acme": ("ACMEClient", "compute_b36_peer_id"),
    "libp2p.security.tls.autotls.broker": ("BrokerClient",),
}


def replace_missing() -> None:
    """Replace the modules whose library is missing. Call it before libp2p is imported."""
    for library, (name, classes) in _OPTIONAL_LIBRARIES.items():
        if find_spec(library) is None:
            _install_stub_module(
                name, classes, f"needs the package {library}, which is not installed"
            )


def leave_out_bootstrap() -> None:
    """Replace libp2p's bootstrap discovery, whose import fails unless /etc/resolv.conf names a
    server. Call it before libp2p is imported."""
    module = "libp2p.discovery.bootstrap.bootstrap"
    _install_stub_module(module, ("BootstrapDiscovery",), "is not loaded in a node")


def ignore_websockets_warnings() -> None:
    """Where `websockets` is installed, libp2p imports two deprecated type names from it."""
    names = r"websockets\.(legacy|server\.WebSocketServer) is deprecated"
    warnings.filterwarnings("ignore", names, DeprecationWarning)


def leave_out_autotls() -> None:
    """Replace libp2p's AutoTLS modules, whose HTTP clients slow each start. A node never orders TLS
    certificates. Call it before libp2p is imported, in a process that is only a node."""
    for name, classes in _AUTOTLS.items():
        _install_stub_module(name, classes, "is not loaded in a node")


def _install_stub_module(name: str, classes: tuple[str, ...], reason: str) -> None:
    if name not in sys.modules:
        module = sys.modules[name] = ModuleType(name, f"It {reason}; see {__name__}.")
        vars(module).update(
            {class_name: _make_stub_class(class_name, reason) for class_name in classes}
        )


def _make_stub_class(name: str, reason: str) -> type:
    def refuse(*_: object) -> None:
        # coincurve raises ValueError for a malformed key, so libp2p treats a peer's key as one.
        raise ValueError(f"libp2p's {name} {reason}")

    return type(name, (), {"__init__": refuse, "from_bytes": staticmethod(refuse)})
