"""Finds out whether the process is ending with a failure.

Python tells exit handlers of an unhandled exception, but not of a SystemExit. Since 3.12, sys.monitoring shows
one that leaves the program. Before that, only a wrapper around sys.exit can see it. `_stops` has the rule.
"""

import asyncio
import contextlib
import dis
import functools
import itertools
import os
import signal
import sys
import threading
import traceback
import weakref
from collections.abc import Callable, Iterator, Sequence
from types import FrameType
from typing import NoReturn

from ._reasons import Place, describe, describe_exit
from ._stops import is_stop

HOOKS = os.getenv("ROLLCALL_PYTHON_HOOKS") != "0"  # whether the client may install anything in the process

_FREE_TOOLS = (4, 3)  # the ids of sys.monitoring that are not reserved
_RUNS_CHILD = "BaseProcess._bootstrap"  # catches the exception that ends the work of a child of multiprocessing

_exit_reason: str | None = None  # for the SystemExit that ends the program, if that is a failure
_in_child = False  # of multiprocessing; in other processes, no exception pays for a look at the stack
_stopped_child = 0  # the pid of this child, if a stop has ended its work
_sys_exit = sys.exit


def _failure_of_status(status: object, places: Sequence[Place] = ()) -> str | None:
    if status is None or status == 0 or _stopped_child == os.getpid():
        return None
    return describe_exit(status, places)


def exit_failure() -> str | None:
    """Describe the failure with which the interpreter exits, if there is one."""
    if hasattr(sys, "ps1"):
        return None

    for call in list(_ExitCall.alive):
        call.note_if_uncaught()

    # An exception outside Exception is an error too once it ends the program, as gunicorn's HaltServer does.
    uncaught = getattr(sys, "last_value", None)
    if uncaught is None or isinstance(uncaught, asyncio.CancelledError | SystemExit):
        return None if _stopped_child == os.getpid() else _exit_reason
    return None if is_stop(uncaught) else describe(uncaught)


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
            global _exit_reason
            if isinstance(error, kind) and not sys._getframe(1).f_back and in_main_thread():
                places = list(traceback.walk_tb(error.__traceback__))
                _exit_reason = None if is_stop(error) else _failure_of_status(error.code, places)
            elif _in_child and (caller := sys._getframe(1).f_back) and caller.f_code.co_qualname == _RUNS_CHILD:
                _note_end_of_child(error)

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
        self._callers = {frame: frame.f_lasti for frame in callers}
        self._reason = _failure_of_status(status, [(frame, frame.f_lineno) for frame in reversed(callers)])
        self.alive.add(self)

    def __del__(self) -> None:
        if not sys.is_finalizing():
            self.note_if_uncaught()

    def note_if_uncaught(self) -> None:
        global _exit_reason
        running = any(frame in self._callers for frame in main_stack())
        if not running and all(itertools.starmap(_passed_on, self._callers.items())):
            _exit_reason = self._reason


def _passed_on(frame: FrameType, call: int) -> bool:
    """Report whether a finished frame has ended with the exception of the call at that offset."""
    opcode, argument = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 2]
    bare_raise = dis.opname[opcode] == "RAISE_VARARGS" and not argument
    return frame.f_lasti == call or dis.opname[opcode] == "RERAISE" or bare_raise


def _noting_exit(status: str | int | None = None, /) -> NoReturn:
    try:
        _sys_exit(status)
    except SystemExit as error:
        if status and in_main_thread() and not is_stop(error, main_stack()[:0:-1]):
            _call = _ExitCall(status, main_stack()[1:])  # without this frame, or it would be part of a cycle
        raise


if sys.version_info < (3, 12) and HOOKS:  # at import, because sys.exit(main()) looks the function up before main runs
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


def _note_end_of_child(error: BaseException | None) -> None:
    """multiprocessing turns the exception that ends a child's work into a bare exit code, which is 1 after Ctrl-C."""
    global _stopped_child
    if is_stop(error):
        _stopped_child = os.getpid()


def _watch_end_of_child(_: object = None) -> None:
    """Before Python 3.12, a child runs its finalizers while that exception is in flight."""
    from multiprocessing import util

    util.Finalize(None, lambda: _note_end_of_child(sys.exc_info()[1]), exitpriority=0)


@functools.cache
def before_child_exit(handler: Callable[[str | None], None]) -> None:
    """Pass the failure of a forked child of multiprocessing, or None, to the handler.

    Such a child ends with os._exit, and no hook of multiprocessing gets its exit code.
    """
    global _in_child
    _in_child = True
    if sys.version_info < (3, 12):
        from multiprocessing import util

        _watch_end_of_child()
        util.register_after_fork(_watch_end_of_child, _watch_end_of_child)  # a new child drops its finalizers

    os_exit = os._exit

    def exit(status: int) -> NoReturn:
        try:
            if ends_multiprocessing_child(sys._getframe().f_back):
                handler(_failure_of_status(status))
        finally:
            os_exit(status)

    os._exit = exit
