"""The container format of a proof file: [format, version, SHA-256 of the payload, payload]."""

import hashlib

from identity import cbor
from identity.errors import InvalidSchema


def wrap(name: str, version: int, payload: bytes) -> bytes:
    return cbor.encode([name, version, hashlib.sha256(payload).digest(), payload])


def unwrap(name: str, version: int, data: bytes, size_max: int, description: str) -> bytes:
    """Check the container and return its payload. Raises InvalidBytes; `description` names the
    kind of file in the error message."""
    match cbor.decode(data, size_max=size_max):
        case [file_format, int(file_version), bytes(digest), bytes(payload)] if (
            file_format == name and file_version is not True  # True would match int() and equal 1
        ):
            if file_version != version:
                raise InvalidSchema(
                    f"a {description} of version {file_version}, this program reads {version}"
                )
            if hashlib.sha256(payload).digest() != digest:
                raise InvalidSchema(f"the {description} is damaged")
            return payload
    raise InvalidSchema(f"not a {description}")
