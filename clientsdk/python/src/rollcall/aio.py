"""The client for asyncio. Renewals run on a background thread, so a busy event loop does not delay them."""

import asyncio
import contextlib
import contextvars
import inspect
import warnings
from collections.abc import Awaitable, Callable, Generator
from typing import Any, Concatenate, Generic, TypeVar

from . import _calls, _raw, _runs, _sigterm
from ._base import BaseClient, BaseLease, BaseLock, BaseMessage, BaseStream, BaseView, P, documented, method, owners_of
from ._caller import Caller
from ._cleanup import cleanup, or_crash
from ._contender import Contender
from ._engine import Coro, T, run_async
from ._feeds import Feed, Inbox, Watch
from ._job import JobReport
from ._keeper import BackgroundKeeper, Keeper, close
from ._reasons import Reason
from ._records import Event, event_of
from ._stops import failure_of
from ._view import Follower

__all__ = ["Client", "Lease", "Lock", "Message", "Stream", "View"]

H = TypeVar("H", bound="_Holder")

_run_by: dict[object, Caller] = {}  # for each task of `run`, the task that waits for it


def _caller() -> Caller:
    return _run_by.get(task := asyncio.current_task(), Caller(task)).calling()


def _awaiting(
    core: Callable[Concatenate[Any, P], Coro[T]], urgent: bool = False
) -> Callable[Concatenate[Any, P], Coro[T]]:
    async def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await run_async(core(self._core, *args, **kwargs), urgent, owners_of(self._core))

    return documented(call, core)


class Stream(BaseStream[T]):
    """An asynchronous iterator of events or messages. Cancelling a read loses nothing."""

    close = _awaiting(Feed.close)

    async def get(self, timeout: float | None = None) -> T | None:
        """Return the next item, or None after the timeout or at the end."""
        while (item := self._take()) is None and await run_async(self._core.fill(timeout)):
            pass
        return item

    def __aiter__(self) -> "Stream[T]":
        return self

    async def __anext__(self) -> T:
        if (item := await self.get()) is None:
            raise StopAsyncIteration
        return item


class View(BaseView):
    """The instances of a service, which are read from memory, also during an outage."""

    wait = _awaiting(Follower.wait)
    close = _awaiting(Follower.close)


class Message(BaseMessage):
    """A message, whose `body` is bytes or a JSON value. `attempts` counts its nacks."""

    async def ack(self) -> None:
        """Remove the message from the mailbox."""
        await run_async(self._inbox.ack(self.raw), owners=self._owners)

    async def nack(self, reason: Reason = "") -> None:
        """Have the message delivered again after a pause, until its TTL is over. Later messages wait for it.

        If the reason is an exception, the cluster gets only its type and place.
        """
        await run_async(self._inbox.nack(self.raw, reason), owners=self._owners)

    async def give_up(self, reason: Reason = "") -> None:
        """Make the message a dead letter at once, so that later messages continue. The reason is as for `nack`."""
        await run_async(self._inbox.give_up(self.raw, reason), owners=self._owners)


class _Holder(BaseLease):
    sleep = _awaiting(Keeper.sleep)

    @classmethod
    def _start(cls: type[H], keeper: Keeper) -> "_Starting[H]":
        return _Starting(cls(keeper))

    async def run(self, work: Awaitable[T] | Callable[[], T]) -> T:
        """Await the work. At a final loss, cancel it, wait until it has stopped, and raise the loss.

        A plain function runs in a thread. That cannot be cancelled, so it must watch `held`.
        """
        task = asyncio.ensure_future(work if isinstance(work, Awaitable) else self._in_thread(work))
        lost, _run_by[task] = asyncio.ensure_future(self.sleep()), _caller()
        task.add_done_callback(lambda _: _run_by.pop(task, None))
        try:
            if not self._core.over():
                await asyncio.wait([task, lost], return_when=asyncio.FIRST_COMPLETED)
        finally:
            lost.cancel()
            task.cancel()
            await asyncio.gather(task, lost, return_exceptions=True)
        if task.cancelled():
            self.check()
        return task.result()

    async def _in_thread(self, function: Callable[[], T]) -> T:
        def call() -> T:
            self.check()  # the executor may have had a queue
            if inspect.iscoroutine(result := function()):
                result.close()
                raise TypeError("run needs a coroutine or a plain function: write run(work())")
            self.check()
            return result

        future = asyncio.get_running_loop().run_in_executor(None, contextvars.copy_context().run, call)
        while not future.done():
            with contextlib.suppress(asyncio.CancelledError):  # `run` passes it on when the thread has ended
                await asyncio.wait([future])
        return future.result()

    async def __aenter__(self: H) -> H:
        self._enter(_caller())
        if self.error and self._core.blocks:  # the block must not begin
            await run_async(self._core.exit(None), urgent=True)
            raise self.error
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if self._can_exit():
            with self._ending():
                await run_async(self._core.exit(raised), urgent=True, owners=self._core.owners)


class _Starting(Generic[H]):
    """A lease or lock to get with `await` or `async with`."""

    def __init__(self, holder: H) -> None:
        self._holder = holder

    def __bool__(self) -> bool:
        raise TypeError("a lease or lock needs await or async with")

    def __del__(self) -> None:
        if not self._holder._core.caller_loop:
            warnings.warn(f"lease or lock {self._holder.id} was never awaited", RuntimeWarning, stacklevel=2)

    async def _start(self) -> H:
        keeper = self._holder._core
        if keeper.caller_loop:
            raise RuntimeError("a lease or lock serves one with block: ask the client for another")
        keeper.caller, keeper.caller_loop = _caller(), asyncio.get_running_loop()
        _sigterm.prepare(keeper)
        try:
            await run_async(keeper.start(), owners=(keeper.cluster,))
            return self._holder
        except (Exception, asyncio.CancelledError, KeyboardInterrupt, SystemExit):
            if not keeper.abandoned:
                await run_async(keeper.abandon(), urgent=True)
            raise

    def __await__(self) -> Generator[Any, None, H]:
        return self._start().__await__()

    async def __aenter__(self) -> H:
        return await (await self).__aenter__()

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        await self._holder.__aexit__(kind, raised, traceback)


class Lease(_Holder):
    """A registration. The end of its `async with` block leaves it, as failed after an exception."""

    drain = _awaiting(Keeper.drain, urgent=True)
    update = _awaiting(Keeper.update)

    @cleanup
    async def leave(self, failed: Reason | None = None) -> None:
        """End the lease, as a failure if `failed` gives a reason, or if an error is propagating, as through `finally`.

        It waits for the acks in the background, up to the client's `timeout`. After 2 s more, the release continues
        in the background.
        """
        await run_async(self._core.leave(or_crash(failed)), urgent=True, owners=self._core.owners)

    def messages(self, *, background_acks: bool = True, ordered: bool = True) -> Stream[Message]:
        """Iterate over the unacknowledged messages, until the lease is left. A loss raises LeaseLostError.

        `ack`, `nack` and `give_up` return at once, and the client retries them through any outage. Without
        `background_acks`, they wait for the cluster. Without `ordered`, a nack holds back no later message,
        which suits a program that handles several at once.
        """
        inbox = Inbox(self._core, background_acks, ordered)
        return Stream(inbox, lambda raw: Message(inbox, raw))


class Lock(_Holder, BaseLock):
    """An acquired lock. The end of its `async with` block releases it, and raises LockLostError after a loss."""

    @cleanup
    async def release(self, failed: Reason | None = None) -> None:
        """Hand the lock on. Call this only when the work has stopped.

        It has failed if `failed` gives a reason, or with `report_errors` if an error is propagating.
        """
        with self._ending():
            await run_async(self._core.leave(or_crash(failed)), urgent=True, owners=self._core.owners)


def _events(watch: Watch) -> Stream[Event]:
    return Stream(watch, event_of)


class Client(BaseClient):
    """`rollcall.Client` for asyncio. It is not bound to one event loop."""

    register = method(Keeper, Lease._start)
    start = method(BackgroundKeeper, Lease._start)
    lock = method(Contender, Lock._start)
    watch = method(Watch, _events)
    view = method(Follower, View)
    job = method(_runs.Job, JobReport)
    alive = _awaiting(_calls.alive)
    online = _awaiting(_calls.online)
    holders = _awaiting(_calls.holders)
    send = _awaiting(_calls.send)
    ping = _awaiting(_calls.ping)
    request = _awaiting(_raw.request)

    @cleanup
    async def close(self, failed: Reason | None = None) -> None:
        """Leave all leases as `Lease.leave` does, and end all waits and streams.

        A held lock is lost, but only its holder releases it.
        """
        await run_async(close(self._core, or_crash(failed)), urgent=True, owners=(self._core,))

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        await self.close(failure_of(raised))
