"""HTTPS_PROXY and NO_PROXY. Unlike urllib, and like the Go SDK, this knows ranges of addresses."""

import base64
import contextlib
import ipaddress
import os
from urllib.parse import unquote_to_bytes, urlsplit


def route(host: str, port: int, name: str) -> tuple[str, int, bytes]:
    """Return the host and port to dial for the node `name`, and the request for a tunnel if they are a proxy's."""
    proxy, exempt = (os.getenv(key) or os.getenv(key.lower()) or "" for key in ("HTTPS_PROXY", "NO_PROXY"))
    if not proxy or any(_covers(entry.strip(), host, port) for entry in exempt.lower().split(",")):
        return host, port, b""
    with contextlib.suppress(ValueError):  # its text may quote the password
        url = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        head = f"CONNECT {name} HTTP/1.1\r\nHost: {name}\r\n".encode()
        if url.username:
            login = unquote_to_bytes(f"{url.username}:{url.password or ''}")
            head += b"Proxy-Authorization: Basic %s\r\n" % base64.b64encode(login)
        if url.scheme == "http" and url.hostname:
            return url.hostname, url.port or 80, head + b"\r\n"
    raise ValueError(f"HTTPS_PROXY is not an http:// URL: change it, or add {host} to NO_PROXY")


def _covers(entry: str, host: str, port: int) -> bool:
    entry = entry.removesuffix(f":{port}").strip("[]")
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    return entry in ("*", host) or (bool(entry) and host.endswith("." + entry.lstrip("*.")))
