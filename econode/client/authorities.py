"""Chooses the certificate authorities that HTTPS connections trust."""

import os
import ssl

import httpx

from econode.errors import Error

CA_ENV_VARIABLES = ("SSL_CERT_FILE", "SSL_CERT_DIR")


def make_context(ca_file: str | os.PathLike[str] | None = None) -> ssl.SSLContext:
    """Make a TLS context that trusts the certificate authorities in `ca_file`.

    Without `ca_file` it trusts those in SSL_CERT_FILE and SSL_CERT_DIR; without those, the public
    authorities and the system's. Raises Error if the file cannot be read.
    """
    file = ca_file
    folder: str | None = None
    if not ca_file:
        file, folder = (os.environ.get(name) or None for name in CA_ENV_VARIABLES)
    if not file and not folder:
        context = httpx.create_ssl_context(trust_env=False)
        context.load_default_certs()
        return context
    try:
        return ssl.create_default_context(cafile=file, capath=folder)
    except OSError as error:
        detail = f"the certificate authorities in {file} cannot be read: {error.strerror}"
        where = "ca_file" if ca_file else CA_ENV_VARIABLES[0]
        raise Error("bad-authority", detail, where, "name a file of PEM certificates") from None
