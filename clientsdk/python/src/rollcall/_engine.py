"""The one background thread of a process, whose private event loop does the I/O of all clients."""

import _thread
import asyncio
import contextlib
import contextvars
import encodings.idna  # noqa: F401 (a child hangs if it is forked while a thread's first DNS lookup imports this)
import logging
import math
import os
import random
import selectors
import socket
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ._servers import before_uwsgi_fork

T = TypeVar("T")
Coro = Coroutine[Any, Any, T]
Owners = tuple[object, ...]  # what a call belongs to: its lease (if any), the lease's parents, and its client

# Each system call gives up the GIL, and getting it back takes about 5 ms per busy thread. So a loop
# that has tasks to run polls its sockets only once in this many turns.
POLL_EVERY = 16
POLL_AFTER = 0.02  # or after this long, so that the long turns of a burst do not hold up the responses
STARTS_PER_TURN = 8  # of submissions, so that renewals run between those of a burst
SIGNAL_CHECK = 0.2  # how often a blocked main thread runs the handlers of signals that did not wake it

jitter = random.Random()  # leaves the sequence of a program that seeds `random` alone

# Unlike epoll and kqueue, these keep no state in the kernel that a forked child would share.
if TYPE_CHECKING or not hasattr(selectors, "PollSelector"):  # on Windows, and under eventlet
    _BaseSelector = selectors.SelectSelector
else:
    _BaseSelector = selectors.PollSelector


def now() -> float:
    """Read a monotonic clock that keeps counting while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


class _Selector(_BaseSelector):
    def __init__(self) -> None:
        super().__init__()
        self.busy = threading.RLock()  # held by the loop's thread, except while it waits
        self.idle = False  # the loop waits, and has nothing to run
        self.when_idle: dict[Callable[[], object], None] = {}  # each is called once, in place of a wait
        self._turns, self._polled = 0, now()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._turns = self._turns + 1 if timeout == 0 else 0
        if self._turns % POLL_EVERY and now() < self._polled + POLL_AFTER:
            return []
        if timeout == 0 or not self.when_idle:
            return self._wait(timeout)

        if not (events := self._wait(0)):
            callback = next(iter(self.when_idle))
            del self.when_idle[callback]
            callback()
        return events

    def _wait(self, timeout: float | None) -> list[tuple[selectors.SelectorKey, int]]:
        self.busy.release()
        self.idle = timeout != 0
        try:
            return super().select(timeout and min(timeout, 0.5))  # this timeout stands still during a suspend
        finally:
            self.idle, self._polled = False, now()
            self.busy.acquire()

    def await_idle(self) -> None:
        """Let the loop's thread finish its turn, so that it does not want the GIL during a fork without hooks."""
        for _ in range(100):
            was_idle = self.idle
            time.sleep(0.01)
            if was_idle and self.idle:
                return


def any_ready(awaited: dict[int, int]) -> bool:
    """Report whether one of these file descriptors is ready for its event."""
    with _BaseSelector() as selector:
        for fd, event in awaited.items():
            selector.register(fd, event)
        return bool(awaited and selector.select(0))


class _Loop(asyncio.SelectorEventLoop):
    def time(self) -> float:
        return now()


class Engine:
    """The loop and what runs on it. Other threads reach it through a `Submission`."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.selector = _Selector()
        self.loop = _Loop(self.selector)
        # The leases of each client whose renewals may be waiting at a node. A forked child starts with none.
        self.waiting: weakref.WeakKeyDictionary[object, set[object]] = weakref.WeakKeyDictionary()
        self.sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self.thread = threading.Thread(target=self._run, name="rollcall", daemon=True)
        self.fork_waits: dict[threading.Thread, float] = {}  # until when a fork waits for each thread
        self._tasks: set[asyncio.Future[Any]] = set()  # the loop itself keeps only weak references
        self._calls: dict[Hashable, asyncio.Future[Any]] = {}
        self._starts: deque[Callable[[], object]] = deque()
        self._urgent_starts: deque[Callable[[], object]] = deque()
        self._starting = False  # `_start_some` is scheduled
        # The ordinary submissions of each owner that wait for their turn, in their order.
        self.queued: weakref.WeakKeyDictionary[object, dict[Submission[Any], None]] = weakref.WeakKeyDictionary()
        self.lags: dict[object, float] = {}  # by task: how long its submission has waited for its turn

    def _run(self) -> None:
        with self.selector.busy:
            self.loop.run_forever()

    def spawn(self, work: Awaitable[T]) -> asyncio.Future[T]:
        """Start work whose result nobody has to collect."""
        task = asyncio.ensure_future(work, loop=self.loop)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Future[Any]) -> None:
        self._tasks.discard(task)
        self.lags.pop(task, None)
        if not task.cancelled():
            task.exception()

    def take_lag(self) -> float:
        """Return how long the current call has waited for the engine. That counts towards its first deadline only."""
        return self.lags.pop(asyncio.current_task(), 0)

    def start_in_turn(self, start: Callable[[], object], urgent: bool) -> None:
        """Any thread may call this. It wakes the loop only if it must, because that gives up the GIL."""
        (self._urgent_starts if urgent else self._starts).append(start)
        if not self._starting:
            self.call_soon(self._resume_starts)

    def call_soon(self, function: Callable[[], object]) -> None:
        # An empty context, or a lease would keep the caller's context variables alive.
        self.loop.call_soon_threadsafe(function, context=contextvars.Context())

    def _resume_starts(self) -> None:
        if not self._starting and (self._urgent_starts or self._starts):
            self._starting = True
            self.loop.call_soon(self._start_some)

    def _start_some(self) -> None:
        for _ in range(STARTS_PER_TURN):
            if starts := self._urgent_starts or self._starts:
                starts.popleft()()

        self._starting = False  # before the look at the queues, so that no submission is missed
        self._resume_starts()

    def in_thread(self, key: Hashable, function: Callable[[], T], fork_wait: float = 0) -> asyncio.Future[T]:
        """Call a function that may hang, or join the running call with that key.

        In an executor, hung calls would delay the others, and the interpreter's exit.
        In the first `fork_wait` seconds of the call, a fork waits for its end.
        """

        def call() -> None:
            try:
                result = function()
                self.loop.call_soon_threadsafe(lambda: self._calls.pop(key).set_result(result))
            except BaseException as error:
                wrapped = OSError(f"{type(error).__name__}: {error}")  # SystemExit would stop the loop
                self.loop.call_soon_threadsafe(lambda: self._calls.pop(key).set_exception(wrapped))

        if key not in self._calls:
            try:
                (thread := threading.Thread(target=call, name="rollcall-call", daemon=True)).start()
            except RuntimeError as error:
                raise OSError(str(error)) from error
            self._calls[key] = self.spawn(self.loop.create_future())
            self.fork_waits[thread] = now() + fork_wait
            self._calls[key].add_done_callback(lambda _: self.fork_waits.pop(thread))
        return self._calls[key]


_current: Engine | None = None
_starting = threading.RLock()
_inherited: list[Engine] = []  # never collected, so that a child runs no cleanup of its parent's tasks


def engine() -> Engine:
    """Return the engine of this process, which starts at its first use."""
    global _current
    if _current is None or _current.pid != os.getpid():  # uWSGI forks without calling `_in_child`
        with _starting:
            if _current is None or _current.pid != os.getpid():
                _disown()
                started = Engine()
                started.thread.start()
                _current = started
    return _current


def _disown() -> None:
    """Set aside the engine of the parent process, if there is one."""
    if _current:
        _inherited.append(_current)
        for sock in list(_current.sockets):
            sock.close()  # sends nothing, also with TLS
    jitter.seed()


def _before_fork() -> None:
    if _current:  # pause the loop, or the child could inherit a lock that is held inside OpenSSL
        _current.selector.busy.acquire(timeout=1)
        for thread, deadline in _current.fork_waits.copy().items():
            if now() < deadline:
                thread.join(deadline - now())


def _in_parent() -> None:
    if _current:
        with contextlib.suppress(RuntimeError):
            _current.selector.busy.release()


def finish_forks() -> None:
    """Release the locks that this thread has kept from a fork, and that would stall the engine. Call it only at exit.

    If a signal handler raises right after a fork, as gunicorn's does when a worker cannot boot, Python skips the rest
    of the hook that was running. That is either ours or the one of logging.
    """
    for lock in (_current and _current.selector.busy, getattr(logging, "_lock", None)):
        with contextlib.suppress(RuntimeError):  # this thread does not hold it
            while lock:
                lock.release()


def _in_child() -> None:
    global _current, _starting
    _disown()
    _current, _starting = None, threading.RLock()


if sys.platform != "win32":
    os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)


def refuse_greenlets() -> None:
    """As a greenlet, the engine would starve, and make the whole program look asynchronous to Django and asyncio."""
    for patched in (socket.socket, _thread.start_new_thread):
        if (library := patched.__module__.partition(".")[0]) in ("gevent", "eventlet"):
            raise RuntimeError(f"rollcall does not support {library}: use threads (gunicorn -k gthread) or asyncio")


class Submission(Generic[T]):
    """Work that another thread hands to the engine.

    A signal handler can raise anywhere in `start`, so the caller has the means to cancel the work before that.
    """

    def __init__(self, work: Coro[T], done: Callable[[asyncio.Future[T]], object] = lambda _: None) -> None:
        self._engine, self._work, self._done = engine(), work, done
        self._task: asyncio.Future[T] | None = None
        self._submitted = now()
        self._owners: Owners = ()
        self._earlier: dict[Submission[Any], None] = {}  # these begin before it

    def start(self, urgent: bool = False, owners: Owners = ()) -> None:
        """Queue the work. Urgent work, such as a release, passes the submissions that wait for their turn.

        The waiting submissions of its first owner begin just before it, so a leave follows the calls on its lease.
        """
        if not urgent:
            self._owners = owners
            for owner in owners:
                self._engine.queued.setdefault(owner, {})[self] = None
        elif owners:
            self._earlier = self._engine.queued.get(owners[0], {}).copy()

        self._engine.start_in_turn(self._begin, urgent)

    def cancel(self) -> None:
        # One more turn of the loop lets the work begin, so that a release is never cancelled unseen.
        self._engine.call_soon(lambda: self._engine.loop.call_soon(self._begin().cancel))

    def _begin(self) -> asyncio.Future[T]:
        for owner in self._owners:  # each time, because urgent work can begin it while `start` is still adding it
            self._engine.queued.get(owner, {}).pop(self, None)

        if not self._task:
            for earlier in self._earlier:
                earlier._begin()

            self._task = self._engine.spawn(self._work)
            self._engine.lags[self._task] = now() - self._submitted
            self._task.add_done_callback(self._done)
        return self._task


def _check_caller(work: Coro[T]) -> None:
    try:
        refuse_greenlets()
        if sys.is_finalizing() or threading.current_thread() is engine().thread:
            raise RuntimeError("rollcall cannot be called from its own thread, or while the interpreter shuts down")
    except RuntimeError:
        work.close()
        raise


def run(work: Coro[T], timeout: float = math.inf, urgent: bool = False, owners: Owners = ()) -> T:
    """Run work on the engine and block until it ends. Ctrl-C cancels it, and so does a timeout, with TimeoutError."""
    _check_caller(work)
    ended: list[asyncio.Future[T]] = []
    running = _thread.allocate_lock()  # unlike an Event, it is safe in signal handlers
    running.acquire()

    def done(task: asyncio.Future[T]) -> None:
        ended.append(task)
        running.release()

    # A signal interrupts the wait only if it reaches this thread after the wait has begun. If it comes a moment
    # earlier, or reaches another thread, its handler runs when the wait ends. So the main thread waits in slices.
    longest = SIGNAL_CHECK if threading.get_ident() == threading.main_thread().ident else 3600
    submission, deadline = Submission(work, done), time.monotonic() + timeout
    try:
        submission.start(urgent, owners)
        while not running.acquire(timeout=max(min(deadline - time.monotonic(), longest), 0)):
            if time.monotonic() >= deadline:
                raise TimeoutError("timed out")
    except BaseException:
        submission.cancel()
        raise
    finally:
        if before_uwsgi_fork():
            engine().selector.await_idle()
    return ended[0].result()


async def run_async(work: Coro[T], urgent: bool = False, owners: Owners = ()) -> T:
    """Run work on the engine and await it from another loop."""
    _check_caller(work)
    loop = asyncio.get_running_loop()
    result: asyncio.Queue[asyncio.Future[T]] = asyncio.Queue()

    def done(task: asyncio.Future[T]) -> None:
        with contextlib.suppress(RuntimeError):  # the caller's loop is closed
            loop.call_soon_threadsafe(result.put_nowait, task)

    submission = Submission(work, done)
    try:
        submission.start(urgent, owners)
        task = await result.get()
    except (asyncio.CancelledError, KeyboardInterrupt, SystemExit):
        submission.cancel()
        raise
    finally:
        if before_uwsgi_fork():
            engine().selector.await_idle()
    return task.result()


async def joined(shared: asyncio.Future[T]) -> T:
    """Await a future without passing a cancellation on to it."""
    await asyncio.wait([shared])
    return shared.result()


async def first(*works: Awaitable[T], timeout: float | None = None) -> T:
    """Return the result of the work that ends first, and cancel the rest.

    Before Python 3.12, asyncio.wait_for can swallow a cancellation.
    """
    tasks = [engine().spawn(work) for work in works]
    try:
        await asyncio.wait(tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            if task.done():
                return task.result()
        raise TimeoutError("timed out")
    finally:
        for task in tasks:
            task.cancel()


class Notifier:
    """Lets tasks of the engine wait for a condition."""

    def __init__(self) -> None:
        self._waiters: set[asyncio.Future[None]] = set()

    def notify(self) -> None:
        while self._waiters:
            waiter = self._waiters.pop()
            if waiter.get_loop() is engine().loop:  # not inherited through a fork
                waiter.set_result(None)

    async def until(self, condition: Callable[[], object], deadline: float = math.inf) -> None:
        while not condition() and (left := deadline - now()) > 0:
            self._waiters.add(waiter := engine().loop.create_future())
            try:
                await asyncio.wait([waiter], timeout=left if left < math.inf else None)
            finally:
                self._waiters.discard(waiter)
