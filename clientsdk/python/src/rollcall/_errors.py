"""Exceptions."""

import logging
from typing import Any

log = logging.getLogger("rollcall")


class Failure(Exception):
    """Raise this to give the reason of a failure yourself. The cluster gets no text of any other exception.

    Every reader of the namespace and every receiver of its alerts sees the text.
    """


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


class UnhealthyError(RollcallError):
    """A health check has failed. The text is for this process, and `reason` for the cluster."""

    reason = ""


def end_cause(error: RollcallError) -> str | None:
    """Return why the lease has ended, or None if the error does not say that it has."""
    if error.code == "lease_ended":
        return str((error.problem.get("certificate") or {}).get("cause", "expired"))
    return {"lease_not_found": "expired", "superseded": "replaced"}.get(error.code)
