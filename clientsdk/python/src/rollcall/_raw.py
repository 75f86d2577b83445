"""Requests to any route. The rules for namespaces and retries are those of the Go client's Do."""

import re
import uuid
from collections.abc import Mapping
from typing import Any
from urllib.parse import parse_qs, quote

from ._cluster import Cluster, Request, given
from ._lanes import Kind

_NAMESPACED = re.compile(r"/v1/(cluster/release$|(?!tokens|access|ticket-keys|session|node|cluster))")
# These writes are idempotent with any method, and only people free their quotas.
_MANAGEMENT = re.compile(r"/v1/(jobs/(?!.*/runs$)|incidents/|silences$|expectations$)")
_RENEWAL = re.compile(r"/v1/(leases/[^/]+/heartbeat|heartbeats)$")


async def request(
    cluster: Cluster,
    method: str,
    path: str,
    *,
    query: Mapping[str, Any] | None = None,
    body: object = None,
    timeout: float | None = None,
) -> Any:
    """Send a request to a path such as "/v1/incidents". Return its JSON value, bytes if it is not JSON, or None.

    `body` is a JSON value, or bytes with JSON. The client adds its namespace unless `query` has "ns".
    A POST, PATCH or eviction that may have taken effect is not repeated, and raises UnavailableError.
    `timeout` covers all tries. Its default is the client's, plus the "wait_ms" of a long poll.
    """
    method, (path, _, inline) = method.upper(), path.partition("?")
    if not re.fullmatch("[A-Z]+", method) or not path.startswith("/") or not (timeout is None or timeout > 0):
        raise ValueError("a request needs a method, a path such as /v1/alive, and a positive timeout")
    values: dict[str, Any] = parse_qs(inline.replace("+", "%2B"), keep_blank_values=True)
    for name, value in given(query or {}).items():
        several = value if isinstance(value, list | tuple | set) else [value]
        values[name] = [str(one).lower() if isinstance(one, bool) else one for one in several]
    if not _NAMESPACED.match(path):
        values.setdefault("ns", None)
    call = Request(method, quote(path, safe="/%:@"), None, values, body)
    call.wait = max(int(values.get("wait_ms", [0])[0]), 0) / 1000
    reads, manages = method in ("GET", "HEAD") or path == "/v1/lookup", bool(_MANAGEMENT.match(path))
    call.repeat = reads or manages or method == "PUT" or (method == "DELETE" and "evict" not in values)
    call.quota_is_final = manages or path.startswith("/v1/catalog/nodes")
    if _RENEWAL.match(path):
        call.kind = Kind.RENEWAL
    elif method == "DELETE" and path.startswith("/v1/leases/"):
        call.kind = Kind.RELEASE
    if method == "PUT":  # or a second try of a registration would replace the first
        call.headers["Idempotency-Key"] = uuid.uuid4().hex
    any_age = values.keys().isdisjoint(("max_stale_ms", "consistency", "at", "at_revision"))
    send = cluster.read if reads and any_age and _NAMESPACED.match(path) else cluster.call
    return (await send(call, timeout or cluster.timeout + call.wait))["value"]
