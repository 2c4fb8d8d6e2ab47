"""Host names and addresses."""

from ipaddress import ip_address


def canonical_host(host: str) -> str:
    """Return a form in which two spellings of a host are equal. ``localhost`` is 127.0.0.1."""
    name = host.strip("[]").lower()
    return "127.0.0.1" if name == "localhost" else name


def canonical_url(url: str) -> str:
    """Return a form in which two spellings of a service's URL are equal."""
    return url.strip().rstrip("/").replace("://localhost:", "://127.0.0.1:", 1)


def is_loopback(host: str) -> bool:
    """Return True for a loopback address, also an IPv4-mapped one, and for ``localhost`` and its subdomains."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.lower().rpartition(".")[2] == "localhost"  # RFC 6761
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback
