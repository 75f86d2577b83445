"""What the blocking classes and those for asyncio have in common: everything that never waits."""

import base64
import inspect
import os
import ssl
import sys
import weakref
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from . import _sigterm
from ._caller import Caller
from ._calls import listed
from ._cluster import Cluster
from ._contender import Contender
from ._endpoint import refuse_secrets
from ._engine import Owners, T
from ._errors import RollcallError
from ._feeds import Feed, Inbox
from ._keeper import Keeper
from ._pickling import Settings
from ._reasons import note_program
from ._records import Instance
from ._trust import Credentials, Path
from ._view import Follower

P = ParamSpec("P")
C = TypeVar("C")


def method(core: Callable[Concatenate[Any, P], C], adapt: Callable[[C], T]) -> Callable[Concatenate[Any, P], T]:
    """Make a public method that calls `core` with the object's `_core`, and adapts the result.

    So both interfaces share one signature and one docstring, for type checkers and for help().
    """

    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return adapt(core(self._core, *args, **kwargs))

    return documented(call, core)


def owners_of(core: object) -> Owners:
    """Return the owners of a call to this core: those of a lease, or else the core itself."""
    return core.owners if isinstance(core, Keeper) else (core,)


def documented(call: T, core: Callable[..., object]) -> T:
    this, *parameters = inspect.signature(core).parameters.values()
    call.__doc__ = core.__doc__
    vars(call)["__signature__"] = inspect.Signature([inspect.Parameter("self", this.kind), *parameters])
    return call


class _Named:
    def __init_subclass__(cls) -> None:
        """Give the methods that `documented` returned their public names."""
        super().__init_subclass__()
        for name, member in vars(cls).items():
            if inspect.isfunction(member) and "__signature__" in vars(member):
                member.__name__, member.__qualname__ = name, f"{cls.__name__}.{name}"
                member.__module__ = cls.__module__


class BaseClient(_Named):
    def __init__(
        self,
        addresses: str | Iterable[str] | None = None,
        *,
        token: str | None = None,
        token_file: Path | None = None,
        cacert: Path | None = None,
        ssl_context: ssl.SSLContext | None = None,
        namespace: str | None = None,
        timeout: float = 10,
        low_traffic: bool = False,
    ) -> None:
        """Check the settings, without connecting.

        The defaults come from ROLLCALL_ADDR, ROLLCALL_TOKEN, ROLLCALL_TOKEN_FILE, ROLLCALL_CACERT and ROLLCALL_NS.
        `timeout` bounds a request with all its retries. An `ssl_context` replaces the CA file and the token's pin.
        With `low_traffic`, an idle reader of mail polls once per renewal of its lease instead of every 4 s.
        A frozen node then delays mail by up to a third of the TTL and 6 s. Watches, views and locks keep their pace.
        """
        if token is None and token_file is None:
            token, token_file = os.getenv("ROLLCALL_TOKEN"), os.getenv("ROLLCALL_TOKEN_FILE")
        if cacert is None and not ssl_context:
            cacert = os.getenv("ROLLCALL_CACERT")
        credentials = Credentials(token or "", token_file or "", cacert or "", ssl_context)
        if addresses is None:
            addresses = os.getenv("ROLLCALL_ADDR") or "127.0.0.1:7700"
        nodes = [part.strip() for entry in listed(addresses) for part in entry.split(",") if part.strip()]
        if not nodes or not timeout > 0:
            raise ValueError("a client needs an address and a positive timeout")
        refuse_secrets(",".join(nodes))  # all at once, because a comma may have split a password

        namespace = namespace or os.getenv("ROLLCALL_NS") or "default"
        self._core = Cluster(Settings(nodes, credentials, namespace, timeout, low_traffic))
        note_program(sys._getframe(1))


class BaseLease(_Named):
    def __init__(self, keeper: Keeper) -> None:
        self._core, self._entered = keeper, False

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} epoch={self.epoch} held={self.held}>"

    @property
    def id(self) -> str:
        """The id by which others see the lease."""
        return self._core.id

    @property
    def epoch(self) -> int:
        """The fencing token, which is greater than those of all earlier holders."""
        return self._core.epoch

    @property
    def held(self) -> bool:
        """Whether the holder may work now, by this machine's clock. For a lock, False is final."""
        return self._core.held()

    @property
    def error(self) -> Exception | None:
        """Why the lease or lock is lost for good, or None."""
        return self._core.error if self._core.over() else None

    def check(self) -> None:
        """Raise if the lease or lock is released or lost for good."""
        self._core.check()

    def _enter(self, caller: Caller) -> None:
        if self._entered or self._core.leaving or self._core.inherited():
            raise RuntimeError("a lease or lock serves one with block in one process: ask the client for another")
        self._entered, self._core.caller = True, caller.entering()

    def _ending(self) -> AbstractContextManager[None]:
        """Keep a SIGTERM during a minimum hold from looking like a crash."""
        return _sigterm.handled(isinstance(self._core, Contender) and self._core.rest_of_hold() > 0)

    def _can_exit(self) -> bool:
        return not sys.is_finalizing() and not self._core.inherited()


class BaseLock(BaseLease):
    _core: Contender

    @property
    def name(self) -> str:
        """The name by which the lock was asked for."""
        return self._core.name


class BaseStream(_Named, Generic[T]):
    def __init__(self, feed: Feed, convert: Callable[[dict[str, Any]], T]) -> None:
        self._core, self._convert = feed, convert

    def _take(self) -> T | None:
        return None if (item := self._core.take()) is None else self._convert(item)


class BaseView(_Named):
    def __init__(self, follower: Follower) -> None:
        self._core = follower
        weakref.finalize(self, setattr, follower, "closed", True)

    @property
    def instances(self) -> list[Instance]:
        """The last known instances, sorted by id. The list is empty until the view is `loaded`."""
        return list(self._core.resumed().instances or ())

    @property
    def addresses(self) -> list[str]:
        """The HOST:PORT of each instance that has both, unless it is draining or a ticket has registered it."""
        return list(self._core.resumed().addresses)

    @property
    def loaded(self) -> bool:
        """Whether a list has ever arrived."""
        return self._core.resumed().instances is not None

    @property
    def stale(self) -> bool:
        """Whether the view is not loaded, has an `error`, is closed, or may be over 10 s behind the cluster."""
        return self._core.resumed().stale()

    @property
    def error(self) -> RollcallError | None:
        """Why the last update failed, or None. The view keeps trying."""
        return self._core.resumed().error


class BaseMessage:
    def __init__(self, inbox: Inbox, raw: dict[str, Any]) -> None:
        self._inbox, self._owners, self.raw = inbox, inbox.keeper.owners, raw
        self.id: str = raw["id"]
        self.sender: str = raw["from"]
        self.attempts: int = raw["attempts"]
        self.body: Any = base64.b64decode(raw["body_b64"]) if "body_b64" in raw else raw.get("body")

    def __repr__(self) -> str:
        return f"<Message {self.id} sender={self.sender!r}>"
