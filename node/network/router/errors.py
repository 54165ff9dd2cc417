"""The reasons why a router opens no port, each with its remedy."""

FORWARD_BY_HAND = (
    "forward a TCP port to this machine by hand, and run `econode up --address HOST:PORT`"
)
USE_RELAY_OR_VPN = (
    "let a partner with a public address found the network or relay for you, or use a VPN:"
    " `econode up --address HOST:PORT`"
)


class RouterError(Exception):
    """The router did not do what the node asked for."""

    def __init__(self, detail: str, remedy: str) -> None:
        super().__init__(detail)
        self.detail = detail
        self.remedy = remedy


class RouterSilent(RouterError):
    """The router is silent. A mapping that it made earlier may still hold."""

    def __init__(self, gateway: str) -> None:
        remedy = (
            "turn on UPnP in its settings, and let its replies pass your firewall;"
            f" or {FORWARD_BY_HAND}"
        )
        super().__init__(f"the router {gateway} does not answer UPnP requests", remedy)


class BadAnswer(RouterError):
    """The router's answer is unreadable, too large, or points to another host."""

    def __init__(self, gateway: str, reason: str) -> None:
        super().__init__(f"the router {gateway} gave an unusable answer: {reason}", FORWARD_BY_HAND)


class RouterRefused(RouterError):
    """The router answered with one of UPnP's error codes."""

    def __init__(self, gateway: str, code: int | None) -> None:
        remedy = (
            f"allow this machine to open ports in the router's UPnP settings; or {FORWARD_BY_HAND}"
        )
        super().__init__(f"the router {gateway} refuses to open a port (UPnP error {code})", remedy)
        self.code = code
