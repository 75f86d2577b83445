"""Operations that need no lease."""

import base64
import os
import socket
import time
import uuid
from collections.abc import Iterable, Mapping
from typing import Any, Literal, NamedTuple

from ._cluster import Cluster, Request, escape, given, millis
from ._engine import now
from ._errors import LockedError, RollcallError, failure_of, failure_query, log
from ._records import Instance, instance_of

PAGE = 1000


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
    lock = await cluster.read(Request("GET", f"locks/{escape(name)}", "holders"))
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
) -> str:
    """Send bytes or a JSON value, and return the message's id. Sending the same `id` again has no effect."""
    route = {"id": "mailboxes", "owner": "owners", "service": "services"}[kind]
    message = given({"id": id or str(uuid.uuid4()), "from": sender, "ttl_ms": millis(ttl)})
    message |= {"body_b64": base64.b64encode(body).decode()} if isinstance(body, bytes | bytearray) else {"body": body}
    return str((await cluster.call(Request("POST", f"{route}/{escape(to)}/messages", "id", body=message)))["id"])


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
    failed: str | None = None,
) -> None:
    """Report that a job has run, or why it has `failed`. Options that are left out keep their values."""
    query = _durations(ttl=ttl, grace=grace) | {"schedule": schedule, "tz": tz, "service": service}
    await cluster.call(Request("POST", f"leases/{escape(id)}/ping", "id", query | failure_query(failed)))


class Run(NamedTuple):
    id: str
    started: float
    pid: int


class Job:
    """Report the start and the end of a block as a run of a job. The block runs even if the cluster is down.

    With `once`, it runs only on the machine that asks first, and the others get LockedError.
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
        once: bool = False,
    ) -> None:
        self._cluster, self._job, self._once = cluster, id, once
        self._query = _durations(ttl=ttl, grace=grace, max_duration=max_duration)
        self._query |= {"schedule": schedule, "tz": tz, "service": service}

    async def start(self) -> Run:
        id = str(uuid.uuid4())
        claim = {"once": True, "fired_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())} if self._once else {}
        try:
            await self._report({"id": id, "start": True, **claim}, None)
        except RollcallError as error:
            if error.code == "id_taken":
                raise LockedError(f"another machine has this run of {self._job}", "locked", error.problem) from None
            if self._once or error.code in ("invalid_request", "closed"):
                raise
            log.warning("the start of job %s is not recorded: %s", self._job, error)
        return Run(id, now(), os.getpid())

    async def finish(self, run: Run, raised: BaseException | None) -> None:
        if run.pid != os.getpid():
            return
        interrupted = None if raised is None or isinstance(raised, SystemExit) else type(raised).__name__
        try:
            body = {"id": run.id, "duration_ms": millis(now() - run.started)}
            await self._report(body, failure_of(raised) or interrupted)
        except RollcallError as error:
            log.warning("the end of job %s is not recorded: %s", self._job, error)

    async def _report(self, body: dict[str, Any], failure: str | None) -> None:
        query, body = self._query | failure_query(failure), body | {"host": socket.gethostname()}
        await self._cluster.call(Request("POST", f"jobs/{escape(self._job)}/runs", "id", query, body))
