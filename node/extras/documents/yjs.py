"""Exports a shared document as a Yjs update, for reading only.

The update is built through pycrdt's API; pycrdt never parses bytes from a peer.
"""

from typing import Any

from pycrdt import Array, Doc, Map, Text

from node.extras.documents.schemas import AMOUNT_MAX, DocumentShown


def encode_yjs(shown: DocumentShown) -> bytes:
    """An update for an empty Y.Doc, with the maps `counters`, `sets`, `maps` and `texts`."""
    doc: Doc[Any] = Doc(client_id=int(shown.version[:7], 16))
    parts: dict[str, dict[str, Any]] = {
        "counters": _convert(shown.counters),
        "sets": {name: Array(_convert(members)) for name, members in shown.sets.items()},
        "maps": {name: Map(_convert(values)) for name, values in shown.maps.items()},
        "texts": {name: Text(text) for name, text in shown.texts.items()},
    }
    with doc.transaction():
        for name, fields in parts.items():
            doc[name] = Map(fields)
    return doc.get_update()


def _convert(value: Any) -> Any:
    """Return a JSON value in which integers too large for JavaScript have become decimal
    strings.
    """
    if isinstance(value, dict):
        return {key: _convert(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_convert(inner) for inner in value]
    if isinstance(value, int) and abs(value) > AMOUNT_MAX:
        return str(value)
    return value
