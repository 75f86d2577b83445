"""The client for asyncio. Renewals run on a background thread, so a busy event loop does not delay them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any, Concatenate, Generic, TypeVar

from . import _calls
from ._base import BaseClient, BaseLease, BaseMessage, BaseStream, P, documented, method
from ._contender import Contender
from ._engine import Coro, T, run_async
from ._errors import failure_of
from ._feeds import Feed, Inbox, Watch
from ._keeper import Keeper, close
from ._records import Event, event_of

__all__ = ["Client", "Lease", "Lock", "Message", "Stream"]

H = TypeVar("H", bound="_Holder")


def _awaiting(core: Callable[Concatenate[Any, P], Coro[T]]) -> Callable[Concatenate[Any, P], Coro[T]]:
    async def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await run_async(core(self._core, *args, **kwargs))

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


class Message(BaseMessage):
    """A message, whose `body` is bytes or a JSON value. `attempts` counts its nacks."""

    async def ack(self) -> None:
        """Remove the message from the mailbox."""
        await run_async(self._inbox.settle(self.raw, None))

    async def nack(self, reason: str = "") -> None:
        """Have the message delivered again later. Too many nacks make it a dead letter."""
        await run_async(self._inbox.settle(self.raw, reason))


class _Holder(BaseLease):
    sleep = _awaiting(Keeper.sleep)

    @classmethod
    def _start(cls: type[H], keeper: Keeper) -> "_Starting[H]":
        return _Starting(cls(keeper))

    async def run(self, work: Awaitable[T]) -> T:
        """Await the work. At a final loss, cancel it, wait until it has stopped, and raise the loss."""
        task, lost = asyncio.ensure_future(work), asyncio.ensure_future(self.sleep())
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

    async def __aenter__(self: H) -> H:
        self._enter(asyncio.current_task())
        if self.error:  # the block must not begin
            await run_async(self._core.exit(None))
            raise self.error
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if self._can_exit():
            await run_async(self._core.exit(raised))


class _Starting(Generic[H]):
    """A lease or lock to get with `await` or `async with`."""

    def __init__(self, holder: H) -> None:
        self._holder = holder

    async def _start(self) -> H:
        keeper = self._holder._core
        if keeper.caller_loop:
            raise RuntimeError("a lease or lock serves one with block: ask the client for another")
        keeper.caller, keeper.caller_loop = asyncio.current_task(), asyncio.get_running_loop()
        try:
            await run_async(keeper.start())
            return self._holder
        except (Exception, asyncio.CancelledError, KeyboardInterrupt):
            await run_async(keeper.abandon())
            raise

    def __await__(self) -> Generator[Any, None, H]:
        return self._start().__await__()

    async def __aenter__(self) -> H:
        return await (await self).__aenter__()

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        await self._holder.__aexit__(kind, raised, traceback)


class Lease(_Holder):
    """A registration. The end of its `async with` block leaves it, as failed after an exception."""

    drain = _awaiting(Keeper.drain)
    leave = _awaiting(Keeper.leave)

    def messages(self) -> Stream[Message]:
        """Iterate over the unacknowledged messages, until the lease is left. A loss raises LeaseLostError."""
        inbox = Inbox(self._core)
        return Stream(inbox, lambda raw: Message(inbox, raw))


class Lock(_Holder):
    """An acquired lock. The end of its `async with` block releases it, and raises LockLostError after a loss."""

    release = _awaiting(Contender.leave)


def _events(watch: Watch) -> Stream[Event]:
    return Stream(watch, event_of)


@contextlib.asynccontextmanager
async def _reported(job: _calls.Job) -> AsyncIterator[None]:
    started = await run_async(job.start())
    try:
        yield
    except BaseException as raised:
        await run_async(job.finish(started, raised))
        raise
    await run_async(job.finish(started, None))


class Client(BaseClient):
    """`rollcall.Client` for asyncio. It is not bound to one event loop."""

    register = method(Keeper, Lease._start)
    lock = method(Contender, Lock._start)
    watch = method(Watch, _events)
    job = method(_calls.Job, _reported)
    alive = _awaiting(_calls.alive)
    online = _awaiting(_calls.online)
    holders = _awaiting(_calls.holders)
    send = _awaiting(_calls.send)
    ping = _awaiting(_calls.ping)
    close = _awaiting(close)

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        await self.close(failure_of(raised))
