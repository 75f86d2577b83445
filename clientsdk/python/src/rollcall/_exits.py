"""Finds out whether the process is ending with a failure.

Python tells exit handlers of an unhandled exception, but not of a SystemExit. Since 3.12, sys.monitoring shows
one that leaves the program. Before that, only a wrapper around sys.exit can see it.
"""

import asyncio
import contextlib
import dis
import functools
import inspect
import itertools
import os
import signal
import sys
import threading
import traceback
import weakref
from collections.abc import Callable, Iterable, Iterator
from types import FrameType
from typing import NoReturn

from ._errors import describe, failure_of

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_STOPPED = [128 + number for number in _STOP_SIGNALS]  # by convention, the status after a request to stop
_FREE_TOOLS = (4, 3)  # the ids of sys.monitoring that are not reserved

_status: object = None  # of the SystemExit that ends the program
_sys_exit = sys.exit


def _failure_of_status(status: object) -> str | None:
    if status is None or status in (0, *_STOPPED):
        return None
    return f"exit code {int(status)}" if isinstance(status, int) else f"exit code 1: {status}"


def exit_failure() -> str | None:
    """Describe the failure with which the interpreter exits, if there is one."""
    if hasattr(sys, "ps1"):
        return None

    for call in list(_ExitCall.alive):
        call.note_if_uncaught()

    # Any other exception that ends a program is a crash, also one outside Exception, such as gunicorn's HaltServer.
    uncaught = getattr(sys, "last_value", None)
    if uncaught is not None and not isinstance(uncaught, (KeyboardInterrupt, asyncio.CancelledError, SystemExit)):
        return describe(uncaught)
    return failure_of(uncaught) or _failure_of_status(_status)


@contextlib.contextmanager
def ignoring_children() -> Iterator[None]:
    """Suspend the program's handler of SIGCHLD. gunicorn's raises for each worker that has failed, also at exit."""
    number = getattr(signal, "SIGCHLD", 0)
    if not (number and in_main_thread() and callable(handler := signal.getsignal(number))):
        yield
        return

    signal.signal(number, lambda *_: None)
    try:
        yield
    finally:
        signal.signal(number, handler)


def _handled_signal(frames: Iterable[FrameType]) -> object:
    """Return the signal whose handler is among the frames, which are ordered from the outermost, or None.

    A handler is called with the signal and the frame that it interrupts.
    """
    for outer, inner in itertools.pairwise(frames):
        names, rest, _, values = inspect.getargvalues(inner)
        more = values.get(rest or "")
        arguments = [*map(values.get, names), *(more if isinstance(more, tuple) else ())]
        for number, frame in itertools.pairwise(arguments):
            if frame is outer and isinstance(number, int):
                return number
    return None


def _signal_of(error: BaseException) -> object:
    return _handled_signal(frame for frame, _ in traceback.walk_tb(error.__traceback__))


def is_interruption(raised: BaseException | None) -> bool:
    """Report whether a block was ended from outside: by Ctrl-C, a cancellation, or sys.exit in a signal handler."""
    if isinstance(raised, SystemExit):
        return _signal_of(raised) is not None
    return raised is not None and not isinstance(raised, Exception)


def main_stack() -> list[FrameType]:
    """Return the frames of the main thread, the outermost last."""
    # With this function's own frame, the list would be part of a cycle, and keep all frames alive.
    frame = sys._getframe(1) if in_main_thread() else sys._current_frames().get(threading.main_thread().ident or 0)
    frames = []
    while frame:
        frames.append(frame)
        frame = frame.f_back
    return frames


@functools.cache
def watch_system_exit() -> None:
    """Begin to watch with sys.monitoring, which calls back only when an exception leaves a function."""
    if sys.version_info >= (3, 12):
        # `kind` is bound here, because the callback still runs while the interpreter clears its modules.
        def unwinds(code: object, offset: int, error: BaseException, kind: type[SystemExit] = SystemExit) -> None:
            global _status
            if isinstance(error, kind) and not sys._getframe(1).f_back and in_main_thread():
                _status = None if _signal_of(error) in _STOP_SIGNALS else error.code

        for tool in _FREE_TOOLS:
            with contextlib.suppress(ValueError):  # another library has it
                sys.monitoring.use_tool_id(tool, "rollcall")
                sys.monitoring.register_callback(tool, sys.monitoring.events.PY_UNWIND, unwinds)
                sys.monitoring.set_events(tool, sys.monitoring.events.PY_UNWIND)
                return


def in_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


class _ExitCall:
    """A call of sys.exit. It lives as long as the traceback of its SystemExit."""

    alive: "weakref.WeakSet[_ExitCall]" = weakref.WeakSet()

    def __init__(self, status: object, callers: list[FrameType]) -> None:
        self._status, self._callers = status, {frame: frame.f_lasti for frame in callers}
        self.alive.add(self)

    def __del__(self) -> None:
        if not sys.is_finalizing():
            self.note_if_uncaught()

    def note_if_uncaught(self) -> None:
        global _status
        running = any(frame in self._callers for frame in main_stack())
        if not running and all(itertools.starmap(_passed_on, self._callers.items())):
            _status = self._status


def _passed_on(frame: FrameType, call: int) -> bool:
    """Report whether a finished frame has ended with the exception of the call at that offset."""
    opcode, argument = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 2]
    bare_raise = dis.opname[opcode] == "RAISE_VARARGS" and not argument
    return frame.f_lasti == call or dis.opname[opcode] == "RERAISE" or bare_raise


def _noting_exit(status: str | int | None = None, /) -> NoReturn:
    if status and in_main_thread() and _handled_signal(reversed(main_stack()[1:])) not in _STOP_SIGNALS:
        _call = _ExitCall(status, main_stack()[1:])  # without this frame, or it would be part of a cycle
    _sys_exit(status)


if sys.version_info < (3, 12):  # at import, because sys.exit(main()) looks the function up before main runs
    sys.exit = functools.partial(_noting_exit)  # like a built-in function, a partial never becomes a method
    vars(sys.exit).update(__name__="exit", __doc__=_sys_exit.__doc__)


def in_multiprocessing_child() -> bool:
    process = sys.modules.get("multiprocessing.process")
    # While a new child imports the main module, it does not know its parent yet.
    return bool(process and (process.parent_process() or getattr(process.current_process(), "_inheriting", False)))


def ends_multiprocessing_child(frame: FrameType | None) -> bool:
    """Report whether this frame is the one that ends a forked child of multiprocessing."""
    module = frame and frame.f_globals.get("__name__")
    return module in ("multiprocessing.popen_fork", "multiprocessing.forkserver")


@functools.cache
def before_child_exit(handler: Callable[[str | None], None]) -> None:
    """Pass the failure of a forked child of multiprocessing, or None, to the handler.

    Such a child ends with os._exit, and no hook of multiprocessing gets its exit code.
    """
    os_exit = os._exit

    def exit(status: int) -> NoReturn:
        try:
            if ends_multiprocessing_child(sys._getframe().f_back):
                handler(_failure_of_status(status))
        finally:
            os_exit(status)

    os._exit = exit
