"""Signs and verifies the two ledger values that make a host run an actor's code: the owner's
deployment and the host's consent.

They carry signatures of their own, so not even a committee whose quorum lies can forge one.
"""

from identity import cbor, keys, schema
from identity.errors import InvalidBytes, InvalidKey
from protocols.extras.actors.deployment import Deployment

_DEPLOYMENT = "econode/actors/deployment"
_CONSENT = "econode/actors/consent"


def sign_deployment(network: bytes, key: keys.PrivateKey, deployment: Deployment) -> bytes:
    return _sign(_DEPLOYMENT, network, key, schema.encode(deployment))


def open_deployment(network: bytes, owner: bytes, name: str, value: bytes) -> Deployment | None:
    """Verify and decode a deployment; None unless `owner` signed it for this `name`."""
    try:
        body = _open(_DEPLOYMENT, network, owner, value)
        found = schema.decode(body, Deployment, size_max=len(value))
        for host in found.all_hosts:
            keys.check_public_key(host)
    except InvalidBytes, InvalidKey:
        return None
    is_distinct = len(set(found.all_hosts)) == len(found.all_hosts)
    if is_distinct and (found.owner, found.name) == (owner, name):
        return found
    return None


def sign_consent(network: bytes, key: keys.PrivateKey, owner: bytes) -> bytes:
    """Sign the consent of `key`'s node to host the actors of `owner`."""
    return _sign(_CONSENT, network, key, owner)


def is_consent(network: bytes, host: bytes, owner: bytes, value: bytes) -> bool:
    try:
        return _open(_CONSENT, network, host, value) == owner
    except InvalidBytes:
        return False


def _sign(kind: str, network: bytes, key: keys.PrivateKey, body: bytes) -> bytes:
    return body + key.sign(cbor.encode([kind, network, body]))


def _open(kind: str, network: bytes, signer: bytes, value: bytes) -> bytes:
    body = value[: -keys.SIGNATURE_BYTES]
    signature = value[-keys.SIGNATURE_BYTES :]
    keys.verify(signer, cbor.encode([kind, network, body]), signature)
    return body
