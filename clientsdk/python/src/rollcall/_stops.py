"""The one rule that tells a stop from a failure, for `with` blocks and for the end of a process."""

import asyncio
import inspect
import itertools
import signal
import traceback
from collections.abc import Iterator, Sequence
from types import FrameType

from ._reasons import describe, is_named

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_STOP_STATUSES = [128 + number for number in _STOP_SIGNALS]  # by convention, the status after such a signal
_RELOADERS = ("werkzeug._reloader", "django.utils.autoreload")
_RELOAD_STATUS = 3  # their child exits with it to be started again
_CELERY_CHILD = "billiard.common"  # has the handler of SIGTERM with which Celery enforces a hard time limit


def is_stop(error: BaseException | None, callers: Sequence[FrameType] = ()) -> bool:
    """Report whether SIGINT, SIGTERM or a reloader has visibly caused the exception.

    `callers` are the frames that it has not reached yet, the outermost first.
    """
    for cause in _causes(error):
        frames = [*(callers if cause is error else ()), *_frames(cause)]
        status = cause.code if isinstance(cause, SystemExit) else None

        if isinstance(cause, KeyboardInterrupt) or status in _STOP_STATUSES or _handled_signal(frames) in _STOP_SIGNALS:
            return True
        if status == _RELOAD_STATUS and any(frame.f_globals.get("__name__") in _RELOADERS for frame in frames):
            return True
    return False


def is_error(error: BaseException | None) -> bool:
    """Report whether this is an error, or an exit with one. Other exceptions, such as a cancellation, steer work."""
    if is_named(error, "Exit") and getattr(error, "exit_code", None) == 0:  # click's and Typer's way to exit
        return False
    return isinstance(error, Exception) or (isinstance(error, SystemExit) and bool(error.code))


def failure_of(error: BaseException | None) -> str | None:
    """Describe the exception that has ended a block, if it is a failure."""
    return describe(error) if error is not None and is_error(error) and not is_stop(error) else None


def is_interruption(error: BaseException | None) -> bool:
    """Report whether a block was ended from outside: by a stop, a cancellation, or sys.exit in any signal handler."""
    if isinstance(error, SystemExit) and _handled_signal(_frames(error)) is not None:
        return True
    return is_stop(error) or not isinstance(error, Exception | SystemExit | None)


def stops_run(error: BaseException | None) -> bool:
    """Report whether the exception that has ended a job's block is known to be a stop. A time limit is none."""
    if is_named(error, "BaseExceptionGroup"):
        return all(map(stops_run, error.exceptions))  # type: ignore[union-attr]

    if isinstance(error, SystemExit):
        if any(frame.f_globals.get("__name__") == _CELERY_CHILD for frame in _frames(error)):
            return False
        return is_interruption(error) and failure_of(error) is None

    cancelled_by_trio = is_named(error, "Cancelled") and type(error).__module__ == "trio"
    return isinstance(error, KeyboardInterrupt | asyncio.CancelledError) or cancelled_by_trio


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yield the exception and all that have led to it, even behind `from None`, with which click hides Ctrl-C."""
    pending, seen = [error], set()
    while pending:
        if isinstance(cause := pending.pop(), BaseException) and id(cause) not in seen:
            seen.add(id(cause))
            yield cause

            pending += [cause.__cause__, cause.__context__]
            if is_named(cause, "BaseExceptionGroup"):  # or its backport to 3.10
                pending += cause.exceptions  # type: ignore[attr-defined]


def _frames(error: BaseException) -> list[FrameType]:
    return [frame for frame, _ in traceback.walk_tb(error.__traceback__)]


def _handled_signal(frames: Sequence[FrameType]) -> int | None:
    """Return the signal whose handler is among the frames, which are ordered from the outermost.

    A handler is called with the signal and the frame that it interrupts.
    """
    for outer, inner in itertools.pairwise(frames):
        names, rest, _, values = inspect.getargvalues(inner)
        more = values.get(rest) if rest else ()  # the locals of eval or of a class body may have no `get`
        arguments = [*(values.get(name) for name in names), *(more if isinstance(more, tuple) else ())]
        for number, frame in itertools.pairwise(arguments):
            if frame is outer and isinstance(number, int):
                return number
    return None
