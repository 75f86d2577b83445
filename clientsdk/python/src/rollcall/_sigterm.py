"""The client's handlers of SIGTERM. Only the main thread can install one, so other threads get none.

Unless the program asks for a `drain_wait`, a handler only stands in for the default action: it ends the leases,
and then lets the signal kill the process.
"""

import asyncio
import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from types import FrameType

from ._engine import Submission, engine
from ._exits import HOOKS, in_main_thread, in_multiprocessing_child
from ._keeper import Keeper, keepers, leave_all

_users = 0  # of `_stand_in`
_wakeup: tuple[int, int] | None = None  # a pipe, in a child of multiprocessing
_forking = threading.local()  # `blocked` is true in a thread that has blocked SIGTERM for a fork


def prepare(keeper: Keeper) -> None:
    """Install the handler that a new lease needs, if any. The caller's thread calls this."""
    if keeper.drain_wait:
        _Delay.install()
    elif "lock" not in keeper.body and not _wakeup and in_multiprocessing_child() and _install():
        _watch_from_thread()  # a pool stops its workers with SIGTERM, also when all is well


@contextlib.contextmanager
def handled(needed: bool) -> Iterator[None]:
    """End the leases if SIGTERM kills the process during the block."""
    installed = needed and _install()
    try:
        yield
    finally:
        if installed:
            _uninstall()


def _is_installed() -> bool:
    return signal.getsignal(signal.SIGTERM) is _stand_in


def _install() -> bool:
    global _users
    if sys.platform == "win32" or not HOOKS:  # terminating a process on Windows runs no handler
        return False

    kills = signal.getsignal(signal.SIGTERM) is signal.SIG_DFL and os.getpid() != 1  # init ignores the signal
    if not (kills or _is_installed()) or "uwsgi" in sys.modules:  # uWSGI's handlers are hidden from Python
        return False

    try:
        signal.signal(signal.SIGTERM, _stand_in)
    except ValueError:  # not the main thread
        return False
    _users += 1
    return True


def _uninstall() -> None:
    global _users
    _users = max(_users - 1, 0)
    if not _users and _is_installed() and in_main_thread():
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


def _stand_in(signum: int, frame: FrameType | None) -> None:
    if _is_installed():  # and not called by a later handler, which would never have called the default action
        _die()


def _die() -> None:
    try:
        leave_all(None)
    finally:
        if in_main_thread():
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        else:
            import ctypes

            ctypes.pythonapi.PyOS_setsig(int(signal.SIGTERM), None)
        os.kill(os.getpid(), signal.SIGTERM)
        os._exit(128 + signal.SIGTERM)  # the first process of a container ignores the signal


def _watch_from_thread() -> None:
    """React also while the main thread is blocked in C code and runs no handler, or a pool would wait for ever."""
    global _wakeup
    reader, writer = _wakeup = os.pipe()
    os.set_blocking(writer, False)
    if (other := signal.set_wakeup_fd(writer, warn_on_full_buffer=False)) != -1:
        signal.set_wakeup_fd(other)  # it wakes an event loop, which then runs the handler
        return

    def watch() -> None:
        while signals := os.read(reader, 64):
            if signal.SIGTERM in signals:
                _stand_in(signal.SIGTERM, None)

    threading.Thread(target=watch, name="rollcall-sigterm", daemon=True).start()


def _before_fork() -> None:
    """Hold the signal back until the child has dropped the handler, which would lose it or wake the parent."""
    if _wakeup or _is_installed() or isinstance(signal.getsignal(signal.SIGTERM), _Delay):
        _forking.blocked = signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _after_fork() -> None:
    if vars(_forking).pop("blocked", False):
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


def _in_child() -> None:
    """Undo all of this, since a forked child has none of its parent's leases."""
    global _users, _wakeup
    if isinstance(handler := signal.getsignal(signal.SIGTERM), _Delay):
        signal.signal(signal.SIGTERM, handler.previous or signal.SIG_DFL)
    elif _is_installed():
        signal.signal(signal.SIGTERM, signal.SIG_DFL)

    if _wakeup:
        if (other := signal.set_wakeup_fd(-1)) != _wakeup[1]:
            signal.set_wakeup_fd(other)
        for fd in _wakeup:
            os.close(fd)
    _users, _wakeup = 0, None
    _after_fork()


if sys.platform != "win32" and HOOKS:
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)


class _Delay:
    """Drains the leases that have a `drain_wait`, and passes the signal on after that time, or at the next one."""

    def __init__(self, previous: Callable[[int, FrameType | None], object] | None) -> None:
        self.previous = previous
        self._waiting: Submission[None] | None = None

    @classmethod
    def install(cls) -> None:
        previous = signal.getsignal(signal.SIGTERM)
        if isinstance(previous, cls):
            return
        if not in_main_thread():
            raise RuntimeError("drain_wait handles SIGTERM, so it needs the main thread")

        # An event loop hears of a signal through a pipe, whatever the handler does.
        of_loop = str(getattr(previous, "__module__", "")).startswith(("asyncio.", "uvloop."))
        if of_loop or previous in (None, signal.SIG_IGN) or "uwsgi" in sys.modules or not HOOKS:
            raise RuntimeError("drain_wait cannot delay this program's SIGTERM: use rollcall run --drain-wait")
        signal.signal(signal.SIGTERM, cls(previous if callable(previous) and previous is not _stand_in else None))

    def __call__(self, signum: int, frame: FrameType | None) -> None:
        leases = [keeper for keeper in keepers.copy() if keeper.drain_wait and not keeper.over()]
        if leases and not self._waiting:
            self._waiting = Submission(self._wait(leases))
            self._waiting.start(urgent=True)
            return

        if self._waiting:
            self._waiting.cancel()
        if self.previous:
            self.previous(signum, frame)
        else:
            _die()

    async def _wait(self, leases: list[Keeper]) -> None:
        for keeper in leases:
            engine().spawn(keeper.wind_down())
        await asyncio.sleep(max(keeper.drain_wait for keeper in leases))
        os.kill(os.getpid(), signal.SIGTERM)
