"""Finds out whether the process is ending with a failure.

Python tells exit handlers of an unhandled exception, but not of a SystemExit. Since 3.12, sys.monitoring shows
one that leaves the program. Before that, only a wrapper around sys.exit can see it.
"""

import contextlib
import dis
import functools
import os
import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import NoReturn

from ._errors import failure_of

_STOPPED = (128 + signal.SIGINT, 128 + signal.SIGTERM)  # by convention, the status after a request to stop
_FREE_TOOLS = (4, 3)  # the ids of sys.monitoring that are not reserved

_status: object = None  # of the SystemExit that ends the program
_sys_exit, _os_exit = sys.exit, os._exit


def _failure_of_status(status: object) -> str | None:
    if status is None or status in (0, *_STOPPED):
        return None
    return f"exit code {int(status)}" if isinstance(status, int) else f"exit code 1: {status}"


def exit_failure() -> str | None:
    """Describe the failure with which the interpreter exits, if there is one."""
    if hasattr(sys, "ps1"):
        return None
    status = _ExitCall.uncaught_status() if _status is None else _status
    return failure_of(getattr(sys, "last_value", None)) or _failure_of_status(status)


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
                _status = error.code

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

    last: tuple[object, FrameType | None] = (None, None)  # the status, and the program's outermost frame

    def __init__(self, status: object) -> None:
        self._record = _ExitCall.last = (status, main_stack()[-1])

    def __del__(self) -> None:
        if not sys.is_finalizing() and self.last is self._record and self._record[1] in main_stack():
            _ExitCall.last = (None, None)  # the program has caught it, and continues

    @classmethod
    def uncaught_status(cls) -> object:
        status, program = cls.last
        returned = not program or dis.opname[program.f_code.co_code[program.f_lasti]] == "RETURN_VALUE"
        return None if returned else status


def _noting_exit(status: str | int | None = None, /) -> NoReturn:
    _call = _ExitCall(status) if in_main_thread() else None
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

    def exit(status: int) -> NoReturn:
        try:
            if ends_multiprocessing_child(sys._getframe().f_back):
                handler(_failure_of_status(status))
        finally:
            _os_exit(status)

    os._exit = exit
