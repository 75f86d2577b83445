"""Operations that need no lease."""

import base64
import os
import uuid
from collections.abc import Iterable, Mapping
from datetime import datetime, timezone
from typing import Any, Literal, NamedTuple

from ._cluster import Cluster, Request, escape, given, millis
from ._engine import now
from ._errors import LockedError, RollcallError, log
from ._host import HOST_KEY, host_name
from ._lanes import Kind
from ._lockname import lock_key
from ._reasons import Reason, describe, failure_query
from ._records import Instance, instance_of
from ._stops import is_error

PAGE = 1000
HEARTBEAT_EVERY = 10.0
RESULT_WAIT = 300.0  # for a run with heartbeats, which stays hung if its result is lost


def listed(names: Iterable[str]) -> list[str]:
    """Return the names as a list. A string is one name."""
    return [names] if isinstance(names, str) else list(names)


async def alive(
    cluster: Cluster,
    service: str | None = None,
    *,
    state: Literal["alive", "draining", "held"] | None = None,
    tags: Iterable[str] = (),
    meta: Mapping[str, str] | None = None,
    prefix: str | None = None,
    owner: str | None = None,
) -> list[Instance]:
    """List the live leases, sorted by id. Without `state`, that includes draining and held ones."""
    query = {"service": service, "state": state, "tag": listed(tags), "prefix": prefix, "owner": owner, "limit": PAGE}
    query |= {f"meta.{key}": value for key, value in (meta or {}).items()}
    instances: list[Instance] = []
    while True:
        page = await cluster.read(Request("GET", "alive", "alive", query))
        instances += map(instance_of, page["alive"])
        if not page.get("next_cursor"):
            return instances
        query["cursor"] = page["next_cursor"]


async def online(cluster: Cluster, owners: Iterable[str]) -> set[str]:
    """Return those of the owners who are online."""
    names, found = listed(owners), set[str]()
    for start in range(0, len(names), PAGE):
        page = await cluster.read(Request("POST", "lookup", "owners", body={"owners": names[start : start + PAGE]}))
        found.update(entry["owner"] for entry in page["owners"] if entry["online"])
    return found


async def holders(cluster: Cluster, name: str) -> list[Instance]:
    """List the holders of a lock. This is a hint: a holder that is cut off stops before the cluster notices."""
    lock = await cluster.read(Request("GET", f"locks/{escape(lock_key(name))}", "holders"))
    return [instance_of(holder) for holder in lock["holders"]]


async def send(
    cluster: Cluster,
    to: str,
    body: object,
    *,
    kind: Literal["id", "owner", "service"] = "id",
    sender: str | None = None,
    ttl: float | None = None,
    id: str | None = None,
    strict: bool = False,
) -> str:
    """Send bytes or a JSON value, and return the message's id. Sending the same `id` again has no effect.

    With `strict`, later messages wait until this one is acknowledged, expired or dead.
    """
    route = {"id": "mailboxes", "owner": "owners", "service": "services"}[kind]
    message = given({"id": id or str(uuid.uuid4()), "from": sender, "ttl_ms": millis(ttl), "strict": strict or None})
    message |= {"body_b64": base64.b64encode(body).decode()} if isinstance(body, bytes | bytearray) else {"body": body}
    hedge = min(Request.hedge, ttl / 3) if ttl else Request.hedge  # the next node must get its turn in time
    request = Request("POST", f"{route}/{escape(to)}/messages", "id", body=message, hedge=hedge, ttl=ttl)
    return str((await cluster.call(request))["id"])


def _durations(**seconds: float | None) -> dict[str, Any]:
    return {name: f"{millis(value)}ms" for name, value in given(seconds).items()}


async def ping(
    cluster: Cluster,
    id: str,
    *,
    ttl: float | None = None,
    schedule: str | None = None,
    tz: str | None = None,
    grace: float | None = None,
    service: str | None = None,
    failed: Reason | None = None,
    await_retry: bool = False,
) -> None:
    """Report that a job has run, or why it has `failed`. Options that are left out keep their values."""
    query = _durations(ttl=ttl, grace=grace) | {"schedule": schedule, "tz": tz, "service": service}
    query["await_retry"] = "true" if await_retry else None
    query[f"meta.{HOST_KEY}"] = host_name() or None
    await cluster.call(Request("POST", f"leases/{escape(id)}/ping", "id", query | failure_query(failed)))


class Run(NamedTuple):
    id: str
    started: float
    pid: int


class Job:
    """Report the start and the end of a block as a run of a job. The block runs even if the cluster is down.

    With `once`, it runs only on the machine that asks first, and the others get LockedError.
    `retry_failed` lets it run again after a reported failure. With `await_retry`, a failure raises an alert only
    if no retry succeeds within the grace. With `heartbeat`, a killed run is reported as hung within a minute.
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
        self.cluster, self._job, self._once, self.heartbeat = cluster, id, once, heartbeat
        self._retry_failed = True if retry_failed else None
        self._query = _durations(ttl=ttl, grace=grace, max_duration=max_duration)
        self._query |= {"schedule": schedule, "tz": tz, "service": service}
        self._query["tag"] = None if tags is None else listed(tags) or ""
        self._query["await_retry"] = "true" if await_retry else None

    async def start(self) -> Run:
        id, fired_at = str(uuid.uuid4()), datetime.now(timezone.utc).isoformat(timespec="milliseconds")
        claim = {"once": True, "fired_at": fired_at, "retry_failed": self._retry_failed} if self._once else {}
        try:
            await self._report({"id": id, "start": True, "heartbeat": self.heartbeat or None, **claim}, None)
        except RollcallError as error:
            if error.code == "id_taken":
                raise LockedError(self._why_taken(error.problem), "locked", error.problem) from None
            if self._once or error.code in ("invalid_request", "closed"):
                raise
            log.warning("the start of job %s is not recorded: %s", self._job, error)
        return Run(id, now(), os.getpid())

    def _why_taken(self, problem: dict[str, Any]) -> str:
        if problem.get("result") == "failed":
            return f"{problem.get('detail')}, and has failed; it is not run again without retry_failed=True"
        if problem.get("result") in ("hung", "unknown"):
            return f"{problem.get('detail')}, and is hung; it may still be at work, so retry_failed does not repeat it"
        if problem.get("retry"):
            outcome = "has succeeded" if problem.get("result") == "ok" else "may still be at work"
            return f"{problem.get('detail')}, and {outcome}, so it is not run again"
        return f"another machine has this run of {self._job}"

    async def send_heartbeats(self, run: Run) -> None:
        """Without `heartbeat`, send signs of life instead. Nobody asked for those, so their errors are not logged."""
        kind, due = ("heartbeat", now()) if self.heartbeat else ("alive", run.started + HEARTBEAT_EVERY)
        while True:
            await self.cluster.changed.until(lambda: self.cluster.closed, due)
            if self.cluster.closed:
                return

            due = now() + HEARTBEAT_EVERY
            body = {"id": run.id, kind: True, "duration_ms": millis(now() - run.started)}
            try:
                await self._report(body, None, HEARTBEAT_EVERY, Kind.RENEWAL)
            except RollcallError as error:
                if error.code == "invalid_request":  # an outage has hidden an invalid option at the start
                    if self.heartbeat:
                        log.warning("job %s runs without heartbeats: %s", self._job, error)
                    return
                if self.heartbeat and error.code != "closed":
                    self.cluster.warn("the heartbeat of a job is not recorded", f"{self._job}: {error}")

    async def finish(self, run: Run, raised: BaseException | None) -> None:
        if run.pid != os.getpid():
            return
        interrupted = None if isinstance(raised, Exception | SystemExit | None) else type(raised).__name__
        failure = describe(raised) if raised is not None and is_error(raised) else interrupted  # even after a stop
        wait = max(RESULT_WAIT, self.cluster.timeout) if self.heartbeat and not interrupted else None
        try:
            body = {"id": run.id, "duration_ms": millis(now() - run.started)}
            await self._report(body, failure, wait)
        except RollcallError as error:
            log.warning("the end of job %s is not recorded: %s", self._job, error)

    async def _report(
        self, body: dict[str, Any], failure: str | None, timeout: float | None = None, kind: Kind = Kind.CALL
    ) -> None:
        query, body = self._query | failure_query(failure), given(body) | {"host": host_name()}
        request = Request("POST", f"jobs/{escape(self._job)}/runs", "id", query, body, kind=kind)
        await self.cluster.call(request, timeout)
