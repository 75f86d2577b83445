"""The reasons that the cluster gets for a failure.

Every reader of the namespace and every receiver of alerts sees a reason. The text of an exception may quote a
command line or a URL with its password, so only its type and place leave the process.
"""

import contextlib
import errno
import os
import re
import ssl
import traceback
from collections.abc import Sequence
from types import FrameType
from typing import Any

from ._errors import Failure, RollcallError

Reason = str | BaseException
Place = tuple[FrameType, int]  # a frame, and its line

_STANDARD_LIBRARY = (os.path.dirname(os.__file__) + os.sep, "<frozen ")
_INSTALLED = re.compile(r"[/\\](site|dist)-packages[/\\]")

# How much a frame helps the user to find a failure.
_INTERNAL, _LIBRARY, _WITHOUT_FILE, _PROGRAM = range(4)

programs: set[str] = set()  # the packages that have made a client


class Crash(str):
    """A reason that the client has found by itself."""

    occasion: object  # see `_cleanup.occasion`

    def __new__(cls, reason: str, occasion: object) -> "Crash":
        crash = super().__new__(cls, reason)
        crash.occasion = occasion
        return crash


def note_program(frame: FrameType) -> None:
    """Count the package of this frame as the user's own, even if it is installed among the libraries."""
    programs.add(_package_of(frame))


def describe(error: BaseException) -> str:
    """Return the reason for an exception, such as "CalledProcessError at backup.py:12 (exit code 1)"."""
    places = list(traceback.walk_tb(error.__traceback__))
    while is_named(error, "BaseExceptionGroup"):  # or its backport to 3.10
        error = error.exceptions[0]  # type: ignore[attr-defined]
        places += traceback.walk_tb(error.__traceback__)

    if isinstance(error, Failure):
        return _text_of(error)
    if isinstance(error, SystemExit):
        return describe_exit(error.code, places)

    reason = type(error).__name__ + _at(places)
    code = _code_of(error)
    return f"{reason} ({code})" if code else reason


def describe_exit(status: object, places: Sequence[Place] = ()) -> str:
    """Return the reason for an argument of sys.exit. Python prints one that is no number, and exits with 1."""
    if isinstance(status, Failure):
        return _text_of(status)

    code = int(status) if isinstance(status, int) else 1
    in_files = [place for place in places if _helpfulness(place[0]) != _WITHOUT_FILE]  # multiprocessing uses python -c
    return f"exit code {code}{_at(in_files)}"


def fit_reason(reason: Reason) -> str:
    """Return as much of a reason as a node accepts."""
    text = describe(reason) if isinstance(reason, BaseException) else str(reason)
    return re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", text).encode(errors="ignore")[:256].decode(errors="ignore")


def failure_query(reason: Reason | None) -> dict[str, str]:
    return {} if reason is None else {"failed": "true", "reason": fit_reason(reason) or "failed"}


def is_named(error: BaseException | None, name: str) -> bool:
    """Like `isinstance`, for a class that cannot be imported here."""
    return any(kind.__name__ == name for kind in type(error).__mro__)


def _text_of(failure: Failure) -> str:
    """Return the text of a Failure, without the text of an exception that the program has wrapped in it."""
    if not any(isinstance(part, BaseException) for part in failure.args):
        return str(failure)
    return ": ".join(fit_reason(part) for part in failure.args)


def _at(places: Sequence[Place]) -> str:
    """Name the innermost of the most helpful places, which are ordered from the outermost."""
    best = max(reversed(places), key=lambda place: _helpfulness(place[0]), default=None)
    if best is None or _helpfulness(best[0]) == _INTERNAL:
        return ""

    frame, line = best
    return f" at {os.path.basename(frame.f_code.co_filename)}:{line}"


def _helpfulness(frame: FrameType) -> int:
    file, package = frame.f_code.co_filename, _package_of(frame)
    if package == __package__:
        return _INTERNAL
    if _INSTALLED.search(file):
        return _PROGRAM if package in programs else _LIBRARY
    if file.startswith(_STANDARD_LIBRARY):
        return _INTERNAL
    return _WITHOUT_FILE if file.startswith("<") else _PROGRAM


def _package_of(frame: FrameType) -> str:
    module = frame.f_globals.get("__package__") or frame.f_globals.get("__name__")
    return str(module).partition(".")[0]


def _code_of(error: Any) -> str | None:
    """Return a fact about the error that cannot hold a secret."""
    with contextlib.suppress(Exception):  # an attribute may run the program's code
        if isinstance(error, RollcallError):
            return error.code if re.fullmatch("[a-z_]+", error.code) else None
        if isinstance(error, OSError) and not isinstance(error, ssl.SSLError):  # whose numbers are OpenSSL's
            return errno.errorcode.get(error.errno or 0)

        status = getattr(error, "returncode", getattr(error, "exit_code", None))  # of subprocess, and of click
        if isinstance(status, int):
            return f"exit code {status}" if status >= 0 else f"signal {-status}"
    return None
