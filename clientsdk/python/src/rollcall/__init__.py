"""Locks, service discovery, job monitoring and messages with a rollcall cluster.

Start with `Client`, or with `rollcall.aio.Client` in an asyncio program.
"""

from . import aio
from ._errors import Failure, LeaseLostError, LockedError, LockLostError, RollcallError, UnavailableError
from ._records import Event, Instance
from ._sync import Client, Lease, Lock, Message, Stream, View

__all__ = [
    "Client",
    "Event",
    "Failure",
    "Instance",
    "Lease",
    "LeaseLostError",
    "Lock",
    "LockLostError",
    "LockedError",
    "Message",
    "RollcallError",
    "Stream",
    "UnavailableError",
    "View",
    "aio",
]
