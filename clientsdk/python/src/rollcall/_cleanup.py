"""Finds the failure for which the program is cleaning up, so that `close`, `leave` and `release` can report it."""

import contextlib
import functools
import sys
import threading
import traceback
from collections.abc import Sequence
from types import FrameType, FunctionType, MethodType
from typing import Any, cast

from ._engine import T
from ._exits import exit_failure, in_main_thread
from ._handlers import passes_on
from ._reasons import Crash, Reason
from ._servers import serves_request
from ._stops import failure_of, is_error, is_stop

_EXIT = object()


def occasion() -> object:
    """Return what the caller is reacting to: the exception that it handles, the end of the interpreter, or None."""
    return _EXIT if _in_atexit() else sys.exc_info()[1]


def _in_atexit() -> bool:
    return in_main_thread() and not threading.main_thread().is_alive()


def or_crash(failed: Reason | None) -> Reason | None:
    """Return the reason that the caller has given, or else the failure for which it is cleaning up."""
    return _current_crash() if failed is None else failed


def _current_crash() -> Crash | None:
    # The release must take place even if the stack is exhausted, or a new Python has other bytecode.
    with contextlib.suppress(Exception):
        reason = exit_failure() if _in_atexit() else _propagating_failure()
        if reason is not None:
            return Crash(reason, occasion())
    return None


def _propagating_failure() -> str | None:
    # Without this function's own frame, the list is not part of a cycle.
    stack = [frame for frame, _ in traceback.walk_stack(sys._getframe(1))]
    error = _propagating(stack)
    if error is None or serves_request(stack):
        return None

    # The caller may be the handler of a signal that has interrupted the cleanup.
    handler = _handler_of(error, stack)
    cleaning = stack[: stack.index(handler) + 1] if handler else []
    return None if is_stop(error, cleaning[::-1]) else failure_of(error)


def _propagating(stack: Sequence[FrameType]) -> BaseException | None:
    """Return the exception that continues after the innermost cleanup on this stack."""
    handled = sys.exc_info()[1]
    handler = _handler_of(handled, stack)

    for frame in stack:
        if handled is not None and frame is handler:
            return handled if is_error(handled) and passes_on(frame, handled) else None

        # The callbacks of an ExitStack can raise and suppress exceptions, which sys.exc_info() does not show.
        if frame.f_globals.get("__name__") == "contextlib" and "suppressed_exc" in frame.f_code.co_varnames:
            state = frame.f_locals
            pending: BaseException | None = state["exc"] if "exc" in state else state["exc_details"][1]
            if pending is not None or state["suppressed_exc"]:
                return pending
    return None


def _handler_of(error: BaseException | None, stack: Sequence[FrameType]) -> FrameType | None:
    """Return the running frame that the exception has reached last."""
    if error is None:
        return None
    return next((frame for frame, _ in traceback.walk_tb(error.__traceback__) if frame in stack), None)


def cleanup(method: T) -> T:
    """Decorate a method whose only parameter is `failed`, so that it also sees a crash from another task or thread.

    In `finally: await asyncio.shield(client.close())`, only the lookup of the method runs inside the `finally` block.
    So a lookup during a crash makes that crash the default of `failed`.
    """
    return cast(T, _Cleanup(cast(FunctionType, method)))


class _Cleanup:
    def __init__(self, function: FunctionType) -> None:
        self._function = function
        functools.update_wrapper(cast(Any, self), function)

    @property  # type: ignore[misc]
    def __class__(self) -> type[FunctionType]:  # type: ignore[override]
        """Pass for a function, or the autospec of unittest.mock would ask callers for `self`."""
        return FunctionType

    def __get__(self, instance: object, owner: type | None = None) -> object:
        function = self._function
        if instance is None:
            return function

        if (crash := _current_crash()) is not None:
            function = FunctionType(function.__code__, function.__globals__, None, (crash,), function.__closure__)
        return MethodType(function, instance)
