"""The blocking interface. `aio` mirrors it."""

import sys
import threading
from collections.abc import Callable
from typing import Any, Concatenate, TypeVar

from . import _calls, _raw, _runs, _sigterm
from ._base import BaseClient, BaseLease, BaseLock, BaseMessage, BaseStream, BaseView, P, documented, method, owners_of
from ._caller import Caller
from ._cleanup import cleanup, or_crash
from ._contender import Contender
from ._engine import Coro, Submission, T, engine, run
from ._feeds import Feed, Inbox, Watch
from ._job import JobReport
from ._keeper import BackgroundKeeper, Keeper, close
from ._reasons import Reason
from ._records import Event, event_of
from ._stops import failure_of
from ._view import Follower

H = TypeVar("H", bound="_Holder")


def _blocking(core: Callable[Concatenate[Any, P], Coro[T]], urgent: bool = False) -> Callable[Concatenate[Any, P], T]:
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run(core(self._core, *args, **kwargs), urgent=urgent, owners=owners_of(self._core))

    return documented(call, core)


class Stream(BaseStream[T]):
    """An iterator of events or messages that continues through outages and failovers."""

    close = _blocking(Feed.close)

    def get(self, timeout: float | None = None) -> T | None:
        """Return the next item, or None after the timeout or at the end."""
        while (item := self._take()) is None and run(self._core.fill(timeout)):
            pass
        return item

    def __iter__(self) -> "Stream[T]":
        return self

    def __next__(self) -> T:
        if (item := self.get()) is None:
            raise StopIteration
        return item


class View(BaseView):
    """The instances of a service, which are read from memory, also during an outage."""

    wait = _blocking(Follower.wait)
    close = _blocking(Follower.close)


class Message(BaseMessage):
    """A message, whose `body` is bytes or a JSON value. `attempts` counts its nacks."""

    def ack(self) -> None:
        """Remove the message from the mailbox."""
        run(self._inbox.ack(self.raw), owners=self._owners)

    def nack(self, reason: Reason = "") -> None:
        """Have the message delivered again after a pause, until its TTL is over. Later messages wait for it.

        If the reason is an exception, the cluster gets only its type and place.
        """
        run(self._inbox.nack(self.raw, reason), owners=self._owners)

    def give_up(self, reason: Reason = "") -> None:
        """Make the message a dead letter at once, so that later messages continue. The reason is as for `nack`."""
        run(self._inbox.give_up(self.raw, reason), owners=self._owners)


class _Holder(BaseLease):
    sleep = _blocking(Keeper.sleep)

    @classmethod
    def _start(cls: type[H], keeper: Keeper) -> H:
        keeper.caller = Caller(threading.current_thread()).calling()
        _sigterm.prepare(keeper)
        try:
            run(keeper.start(), owners=(keeper.cluster,))
            return cls(keeper)
        except BaseException:
            if not keeper.abandoned:
                run(keeper.abandon(), urgent=True)
            raise

    def __enter__(self: H) -> H:
        self._enter(Caller(threading.current_thread()))
        if self.error and self._core.blocks:  # the block must not begin
            run(self._core.exit(None), urgent=True)
            raise self.error
        return self

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if not self._can_exit():
            return
        if threading.current_thread() is engine().thread:  # the garbage collector closes a generator
            Submission(self._core.exit(raised)).start(urgent=True, owners=self._core.owners)
        else:
            with self._ending():
                run(self._core.exit(raised), urgent=True, owners=self._core.owners)


class Lease(_Holder):
    """A registration. The end of its `with` block leaves it, as failed after an exception."""

    drain = _blocking(Keeper.drain, urgent=True)
    update = _blocking(Keeper.update)

    @cleanup
    def leave(self, failed: Reason | None = None) -> None:
        """End the lease, as a failure if `failed` gives a reason, or if an error is propagating, as through `finally`.

        It waits for the acks in the background, up to the client's `timeout`. After 2 s more, the release continues
        in the background.
        """
        run(self._core.leave(or_crash(failed)), urgent=True, owners=self._core.owners)

    def messages(self, *, background_acks: bool = True, ordered: bool = True) -> Stream[Message]:
        """Iterate over the unacknowledged messages, until the lease is left. A loss raises LeaseLostError.

        `ack`, `nack` and `give_up` return at once, and the client retries them through any outage. Without
        `background_acks`, they wait for the cluster. Without `ordered`, a nack holds back no later message,
        which suits a program that handles several at once.
        """
        inbox = Inbox(self._core, background_acks, ordered)
        return Stream(inbox, lambda raw: Message(inbox, raw))


class Lock(_Holder, BaseLock):
    """An acquired lock. The end of its `with` block releases it, and raises LockLostError after a loss."""

    @cleanup
    def release(self, failed: Reason | None = None) -> None:
        """Hand the lock on. Call this only when the work has stopped.

        It has failed if `failed` gives a reason, or with `report_errors` if an error is propagating.
        """
        with self._ending():
            run(self._core.leave(or_crash(failed)), urgent=True, owners=self._core.owners)


def _events(watch: Watch) -> Stream[Event]:
    return Stream(watch, event_of)


class Client(BaseClient):
    """A client of a cluster, which threads may share and child processes may receive. Durations are seconds."""

    register = method(Keeper, Lease._start)
    start = method(BackgroundKeeper, Lease._start)
    lock = method(Contender, Lock._start)
    watch = method(Watch, _events)
    view = method(Follower, View)
    job = method(_runs.Job, JobReport)
    alive = _blocking(_calls.alive)
    online = _blocking(_calls.online)
    holders = _blocking(_calls.holders)
    send = _blocking(_calls.send)
    ping = _blocking(_calls.ping)
    request = _blocking(_raw.request)

    @cleanup
    def close(self, failed: Reason | None = None) -> None:
        """Leave all leases as `Lease.leave` does, and end all waits and streams.

        A held lock is lost, but only its holder releases it.
        """
        run(close(self._core, or_crash(failed)), urgent=True, owners=(self._core,))

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if not sys.is_finalizing():
            self.close(failure_of(raised))
