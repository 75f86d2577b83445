"""The reports of a job's runs: the start, the heartbeats and the end."""

import asyncio
import atexit
import contextlib
import os
import uuid
from collections.abc import Iterable, Mapping
from datetime import datetime, timezone
from typing import Any, NamedTuple

from ._calls import durations, listed, ping_request, zones_for
from ._cluster import Cluster, Request, escape, given, millis
from ._engine import engine, finish_forks, first, joined, now, run
from ._errors import LockedError, RollcallError, log
from ._exits import HOOKS, exit_failure
from ._host import host_name
from ._lanes import Kind
from ._reasons import describe, failure_query
from ._stops import is_error, stops_run

HEARTBEAT_EVERY = 10.0
START_WAIT = 1.0  # how long the cluster may delay the work, unless that needs its claim
STOP_WAIT = 5.0  # how long it may delay a program that is stopping
RESULT_WAIT = 300.0  # for a run with `heartbeat`, which pages at once if its result is lost

_REFUSED_FOR_GOOD = ("invalid_request", "quota_exceeded")


class Job:
    """Report a block as a run of a job, with heartbeats. The block runs even if the cluster is down.

    With `once`, it runs only on the machine that asks first, and the others get LockedError.
    `retry_failed` lets it run again after a reported failure or stop. With `await_retry`, a failure raises an alert
    only if no retry succeeds within the grace. A run that falls silent is a warning, or with `heartbeat` critical.
    Without `tz`, the schedule is read in this machine's zone or in UTC, whichever the runs follow.
    """

    def __init__(
        self,
        cluster: Cluster,
        id: str,
        *,
        ttl: float | None = None,
        schedule: str | None = None,
        tz: str | None = None,
        grace: float | None = None,
        max_duration: float | None = None,
        service: str | None = None,
        tags: Iterable[str] | None = None,
        once: bool = False,
        retry_failed: bool = False,
        await_retry: bool = False,
        heartbeat: bool = False,
    ) -> None:
        if retry_failed and not once:
            raise ValueError("retry_failed needs once=True; without that, nothing keeps a retry from running")

        self.cluster, self.id = cluster, id
        self.once, self.retry_failed, self.heartbeat = once, retry_failed, heartbeat
        self.query = durations(ttl=ttl, grace=grace, max_duration=max_duration)
        self.query |= {"schedule": schedule, "tz": tz, "service": service}
        self.query["tag"] = None if tags is None else listed(tags) or ""
        self.query["await_retry"] = "true" if await_retry else None


class Outcome(NamedTuple):
    failure: str | None = None
    stopped: bool = False
    aborted: bool = False  # as by a time limit, which must not wait for RESULT_WAIT


STOPPED = Outcome(stopped=True)


def outcome_of(raised: BaseException | None) -> Outcome:
    if stops_run(raised):
        return STOPPED
    if raised is None:
        return Outcome()

    aborted = not isinstance(raised, Exception | SystemExit)
    return Outcome(describe(raised), aborted=aborted) if aborted or is_error(raised) else Outcome()


class Run:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.outcome: Outcome | None = None  # the caller's thread sets it, so that no cancellation can lose it

        self._id, self._pid, self._started = str(uuid.uuid4()), os.getpid(), now()
        self._fired_at = datetime.now(timezone.utc).isoformat(timespec="milliseconds")
        self._path = f"jobs/{escape(job.id)}/runs"
        self._query = job.query | {"zone": zones_for(job.query["schedule"], job.query["tz"])}
        self._heartbeat = {"heartbeat" if job.heartbeat else "alive": True}  # says whether a silence is critical
        self._heartbeats: asyncio.Future[None] | None = None

    def is_unfinished(self) -> bool:
        """Report whether the cluster awaits the end from this process. A forked child leaves it to its parent."""
        return self in _unfinished and self._pid == os.getpid()

    async def start(self) -> None:
        """Report the start, and begin the heartbeats. Unless this raises a RollcallError, `finish` must follow."""
        _unfinished.add(self)
        if self.outcome:  # the caller has left, perhaps too early to see that the run is unfinished
            _unfinished.discard(self)
            return

        try:
            recorded = await (self._claim() if self.job.once else self._announce())
        except RollcallError as error:
            _unfinished.discard(self)
            if error.code == "id_taken":
                raise LockedError(_why_taken(self.job.id, error.problem), "locked", error.problem) from None
            raise

        self._started = now()
        if self.outcome is None:
            self._heartbeats = engine().spawn(self._send_heartbeats(HEARTBEAT_EVERY if recorded else 0))

    async def _claim(self) -> bool:
        claim = {"start": True, "once": True, "retry_failed": self.job.retry_failed or None}
        await self.job.cluster.call(self._request(claim | self._heartbeat))
        return True

    async def _announce(self) -> bool:
        """Report whether the start is recorded. If not, a heartbeat or the end stands in for it."""
        try:
            await first(self.job.cluster.call(self._request({"start": True} | self._heartbeat)), timeout=START_WAIT)
        except TimeoutError:
            return False
        except RollcallError as error:
            if error.code in ("invalid_request", "closed"):
                raise
            log.warning("the start of job %s is not recorded: %s", self.job.id, error)
            return False
        return True

    async def _send_heartbeats(self, delay: float) -> None:
        cluster, due = self.job.cluster, now() + delay
        while True:
            await cluster.changed.until(lambda: cluster.closed, due)
            if cluster.closed:
                return

            due = now() + HEARTBEAT_EVERY
            request = self._request(self._heartbeat | self._duration(), kind=Kind.RENEWAL)
            try:
                await cluster.call(request, HEARTBEAT_EVERY)
            except RollcallError as error:
                if error.code in _REFUSED_FOR_GOOD:
                    log.warning("job %s runs without heartbeats: %s", self.job.id, error)
                    return
                if error.code != "closed":
                    cluster.warn("the heartbeat of a job is not recorded", f"{self.job.id}: {error}")

    async def finish(self) -> None:
        """Report the outcome. That continues if the caller is cancelled."""
        if self.is_unfinished():
            await joined(engine().spawn(self._finish()))

    async def _finish(self) -> None:
        if self._heartbeats:
            self._heartbeats.cancel()

        try:
            await self._report_end(self.outcome or STOPPED)
        except RollcallError as error:
            log.warning("the end of job %s is not recorded: %s", self.job.id, error)
        finally:
            _unfinished.discard(self)

    async def _report_end(self, outcome: Outcome) -> None:
        request = self._request({"stopped": outcome.stopped or None} | self._duration(), outcome.failure)
        try:
            await self._send_end(request, outcome)
        except RollcallError as error:
            if outcome.stopped or error.code not in _REFUSED_FOR_GOOD:
                raise

            # A mistyped schedule must not hide a failure.
            log.warning("the run of job %s was refused, so only its outcome is sent: %s", self.job.id, error)
            query = {name: request.query.get(name) for name in ("ttl", "service", "tag", "failed", "reason")}
            await self._send_end(ping_request(self.job.id, query), outcome)

    async def _send_end(self, request: Request, outcome: Outcome) -> None:
        cluster = self.job.cluster
        if outcome.stopped or cluster.closed:  # unlike `call`, this works after a shutdown has closed the client
            await cluster.send(request, min(STOP_WAIT, cluster.timeout))
        elif self.job.heartbeat and not outcome.aborted:
            await cluster.call(request, max(RESULT_WAIT, cluster.timeout))
        else:
            await cluster.call(request)

    def _duration(self) -> dict[str, Any]:
        return {"duration_ms": millis(now() - self._started)}

    def _request(self, members: Mapping[str, Any], failure: str | None = None, kind: Kind = Kind.CALL) -> Request:
        body = {"id": self._id, "fired_at": self._fired_at, "host": host_name()} | given(members)
        query = self._query | failure_query(failure)
        return Request("POST", self._path, "id", query, body, kind=kind, quota_is_final=True)


def _why_taken(job: str, problem: dict[str, Any]) -> str:
    detail, result = problem.get("detail"), problem.get("result")
    if result in ("failed", "stopped"):
        outcome = "has failed" if result == "failed" else "was stopped"
        return f"{detail}, and {outcome}; it is not run again without retry_failed=True"
    if result in ("hung", "unknown"):
        return f"{detail}, and is hung; it may still be at work, so retry_failed does not repeat it"
    if problem.get("retry"):
        outcome = "has succeeded" if result == "ok" else "may still be at work"
        return f"{detail}, and {outcome}, so it is not run again"
    return f"another machine has this run of {job}"


_unfinished: set[Run] = set()


def _finish_at_exit() -> None:
    """Report the runs of daemon threads and of abandoned tasks. A run that has an outcome keeps it."""
    runs = [one for one in _unfinished.copy() if one.is_unfinished()]
    if not runs:
        return

    finish_forks()
    failure = exit_failure()
    for one in runs:
        one.outcome = one.outcome or (STOPPED if failure is None else Outcome(failure))

    async def finish() -> None:
        await asyncio.gather(*(one.finish() for one in runs))

    with contextlib.suppress(TimeoutError, RuntimeError):
        run(finish(), STOP_WAIT, urgent=True)


if HOOKS:
    atexit.register(_finish_at_exit)
