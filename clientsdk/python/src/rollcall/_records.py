"""What reads return. `raw` has all members of the node's JSON."""

import base64
import hashlib
import re
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True)
class Instance:
    """A live lease, as others see it. `state` is "alive", "draining" or "held"."""

    id: str
    service: str
    address: str
    port: int
    state: str
    epoch: int
    owner: str
    tags: list[str] = field(hash=False)
    meta: dict[str, str] = field(hash=False)
    raw: dict[str, Any] = field(repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Event:
    """A change of the lease `id`, or a "snapshot", whose `instances` replace all that were known.

    `instance` is None if the lease has ended or no longer matches the watch.
    """

    type: str
    id: str
    revision: int
    instance: Instance | None
    instances: list[Instance] = field(hash=False)
    raw: dict[str, Any] = field(repr=False, compare=False)


def instance_of(raw: dict[str, Any]) -> Instance:
    return Instance(
        raw["id"],
        raw.get("service", ""),
        raw.get("address", ""),
        raw.get("port", 0),
        raw.get("state", "alive"),
        raw["epoch"],
        raw.get("owner", ""),
        raw.get("tags") or [],
        raw.get("meta") or {},
        raw,
    )


def _ticket_prefix(owner: str) -> str:
    """Return the prefix of the ids that an owner's tickets may write, like wire.TicketPrefix in Go."""
    return base64.b32encode(hashlib.sha256(owner.encode()).digest()[:15]).decode().lower() + "."


def ready_address(instance: Instance) -> str | None:
    """Return HOST:PORT if the instance takes requests. Skip a ticket's lease: an end user chose its address."""
    by_ticket = instance.owner and instance.id.startswith(_ticket_prefix(instance.owner))
    draining = instance.state == "draining" or instance.raw.get("was_draining")
    host = re.sub(r"^(\[.*\]|[^:]*):\d*$", r"\1", instance.address).strip("[]")
    if by_ticket or draining or not instance.port or host in ("", "0.0.0.0", "::"):
        return None
    return f"[{host}]:{instance.port}" if ":" in host else f"{host}:{instance.port}"


def event_of(raw: dict[str, Any]) -> Event:
    instance = instance_of(raw["lease"]) if raw.get("lease") and not raw.get("leaves_filter") else None
    instances = [instance_of(lease) for lease in raw.get("leases") or ()]
    return Event(raw["type"], raw.get("id", ""), raw["revision"], instance, instances, raw)
