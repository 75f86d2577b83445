"""How a client travels to another process. Only its settings do, so its leases stay with the sender."""

import atexit
import os
import threading
import weakref
from collections import deque
from types import FrameType
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from ._engine import engine
from ._exits import HOOKS
from ._reasons import programs
from ._trust import Credentials

if TYPE_CHECKING:
    from ._cluster import Cluster

KEPT_CLIENTS = 8  # how many received clients keep their connections while nothing uses them


class Settings(NamedTuple):
    """The arguments of a `Cluster`."""

    addresses: list[str]
    credentials: Credentials
    namespace: str
    timeout: float
    low_traffic: bool


class Parcel(NamedTuple):
    """What a pickle holds."""

    origin: str  # identifies the client that was sent
    settings: Settings
    token_withheld: bool  # the receiver reads it from the token file, or else from ROLLCALL_TOKEN
    programs: frozenset[str]  # for the places in failure reasons


def pack(origin: str, settings: Settings, pickler: FrameType | None) -> Parcel:
    """Only multiprocessing gets the token. Any other pickle may end up in a file, a cache or a broker."""
    credentials = settings.credentials
    if credentials.context:
        raise TypeError("a client with an ssl_context cannot be pickled: use cacert, or make a client in each process")

    for_child = pickler is not None and pickler.f_globals.get("__name__") == "multiprocessing.reduction"
    withheld = bool(credentials.token.text) and not for_child
    if withheld:
        if not credentials.token_file and credentials.token.text != os.getenv("ROLLCALL_TOKEN", "").strip():
            raise TypeError(
                "only multiprocessing may pickle the token of a client: "
                "use token_file or ROLLCALL_TOKEN, or make a client in each process"
            )
        settings = settings._replace(credentials=credentials.without_token())
    return Parcel(origin, settings, withheld, frozenset(programs))


# A pool pickles the arguments of each task. The copies of one client share a cluster, and so its connections.
_received: "weakref.WeakValueDictionary[str, Cluster]" = weakref.WeakValueDictionary()
_kept: "deque[Cluster]" = deque()
_receiving: dict[int, threading.RLock] = {}  # by pid, because a forked child must not inherit a lock that is held


def unpack(kind: "type[Cluster]", parcel: Parcel) -> "Cluster":
    programs.update(parcel.programs)

    with _receiving.setdefault(os.getpid(), threading.RLock()):
        cluster = _received.get(parcel.origin)
        if cluster is None or cluster.closed:
            cluster = _received[parcel.origin] = _rebuild(kind, parcel)

        _keep(cluster)
        return cluster


def _keep(cluster: "Cluster") -> None:
    """Close the idle connections of the least recent client, for which the garbage collector may take long."""
    if cluster in _kept:
        _kept.remove(cluster)
    _kept.append(cluster)

    if len(_kept) > KEPT_CLIENTS:
        oldest = _kept.popleft()
        if any(endpoint.idle for endpoint in oldest.endpoints):
            engine().call_soon(oldest.disconnect)


def _rebuild(kind: "type[Cluster]", parcel: Parcel) -> "Cluster":
    settings = parcel.settings
    if parcel.token_withheld:
        settings.credentials.restore_token()

    cluster = kind(settings)
    for endpoint in cluster.endpoints:  # the program did not make this client, so it will not close it
        weakref.finalize(cluster, endpoint.reset).atexit = False  # type: ignore[misc]
    return cluster


def _disconnect_at_exit() -> None:
    for cluster in list(_received.values()):
        cluster.disconnect()


if HOOKS:
    atexit.register(_disconnect_at_exit)  # earlier than the handler that ends the leases, so it runs later


def refuse(what: str, advice: str) -> NoReturn:
    raise TypeError(f"{what} cannot be passed to another process: {advice}")
