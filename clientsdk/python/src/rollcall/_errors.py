"""Exceptions, and how failures are described to the cluster."""

import logging
import re
import traceback
from typing import Any

log = logging.getLogger("rollcall")


class RollcallError(Exception):
    """An operation failed. `code` says why, and `problem` is the node's response, if there was one."""

    def __init__(self, message: str, code: str = "", problem: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.problem = problem or {}


class UnavailableError(RollcallError):
    """No node served the request in time. A write may have taken effect, and a later try may succeed."""

    retry_after = 0.0


class LockedError(RollcallError):
    """The lock did not become free in time, or this run of the job was already started."""


class LeaseLostError(RollcallError):
    """The lease has ended for good, without its holder's consent."""


class LockLostError(LeaseLostError):
    """The holder had to stop before it released the lock."""


def end_cause(error: RollcallError) -> str | None:
    """Return why the lease has ended, or None if the error does not say that it has."""
    if error.code == "lease_ended":
        return str((error.problem.get("certificate") or {}).get("cause", "expired"))
    return {"lease_not_found": "expired", "superseded": "replaced"}.get(error.code)


def describe(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(error)).strip()


def fit_reason(text: str) -> str:
    """Return as much of the text as a node accepts as a reason."""
    return re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", text).encode(errors="ignore")[:256].decode(errors="ignore")


def failure_query(reason: str | None) -> dict[str, str]:
    return {} if reason is None else {"failed": "true", "reason": fit_reason(str(reason)) or "failed"}
