"""The name of this machine, with which an alert says where a holder ran."""

import functools
import os
import socket
from collections.abc import Mapping

HOST_KEY = "rollcall_host"

# The node's limits for the meta of a lease.
MAX_META_PAIRS = 32
MAX_META_VALUE = 512  # bytes


def host_name() -> str:
    """Return as much of the host name as a node accepts."""
    return _host_name_of(os.getpid())


@functools.lru_cache(maxsize=1)
def _host_name_of(pid: int) -> str:
    """Ask the system once per process. Each system call gives up the GIL, and a busy engine keeps it for 5 ms."""
    return socket.gethostname().encode(errors="ignore")[:MAX_META_VALUE].decode(errors="ignore")


def with_host(meta: Mapping[str, str], host: str) -> dict[str, str]:
    """Return a copy of the meta that names the host, unless it names one already or is full."""
    if not host or len(meta) >= MAX_META_PAIRS:
        return dict(meta)
    return {HOST_KEY: host, **meta}
