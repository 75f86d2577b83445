"""Operations that need no lease."""

import base64
import uuid
from collections.abc import Iterable, Mapping
from typing import Any, Literal

from ._cluster import Cluster, Request, escape, given, millis
from ._host import HOST_KEY, host_name
from ._lockname import lock_key
from ._reasons import Reason, failure_query
from ._records import Instance, instance_of
from ._zones import candidates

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


def durations(**seconds: float | None) -> dict[str, Any]:
    return {name: f"{millis(value)}ms" for name, value in given(seconds).items()}


def zones_for(schedule: str | None, tz: str | None) -> list[str] | None:
    """Return the zones among which the cluster finds the one of a schedule, unless the user has named it."""
    return candidates() if schedule and tz is None else None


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
    query = durations(ttl=ttl, grace=grace) | {"schedule": schedule, "tz": tz, "service": service}
    query["zone"] = zones_for(schedule, tz)
    query["await_retry"] = "true" if await_retry else None
    await cluster.call(ping_request(id, query | failure_query(failed)))


def ping_request(id: str, query: dict[str, Any]) -> Request:
    return Request("POST", f"leases/{escape(id)}/ping", "id", query | {f"meta.{HOST_KEY}": host_name() or None})
