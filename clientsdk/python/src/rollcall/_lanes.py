"""Decides when a request may use a connection to a node.

Each kind of request queues in its own lane, so a renewal never waits behind a burst of calls. A request takes an idle
connection if there is one. A further connection helps only a client that is waiting for the network, so it is opened
only when the engine has nothing else to do. Otherwise the handshakes of a burst would make all its requests late.
"""

import asyncio
import enum
import math
from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple

from ._engine import engine, now
from ._http import Connection, awaits_client

MAX_ACTIVE = 64  # requests of one lane at one node
MIN_ACTIVE = 2  # so many may open a connection, however busy the engine is


class Kind(enum.Enum):
    """The lanes, in the order in which they get idle connections."""

    RENEWAL = enum.auto()
    BACKGROUND = enum.auto()  # renewals that the node may delay
    RELEASE = enum.auto()
    POLL = enum.auto()  # these hang at the node on purpose, so they count only until they have a connection
    CALL = enum.auto()


class Idle(NamedTuple):
    connection: Connection
    pin: bytes  # that verified it
    used: float


class Lane:
    def __init__(self) -> None:
        self.queue: OrderedDict[Slot, None] = OrderedDict()
        self.active: set[Slot] = set()
        self.moved = -math.inf  # when the node last served this lane, or was seen to wait for the client


class Slot:
    """The place of one try in a lane."""

    def __init__(self, lanes: "Lanes", kind: Kind) -> None:
        self._lanes, self._kind, self._lane = lanes, kind, lanes.lanes[kind]
        self.turn: asyncio.Future[None] = lanes.engine.loop.create_future()
        self.queued = True
        self.far_back = len(self._lane.queue) >= MAX_ACTIVE
        self.reserved: Idle | None = None
        self.admitted = -math.inf  # when it left the queue
        self.started = False
        self.connection: Connection | None = None
        self.before_write: Callable[[], object] = lambda: None
        self._since = self._credited = now()  # the node's silence counts from here

    @property
    def active(self) -> bool:
        return self in self._lane.active

    @property
    def silence(self) -> float:
        return now() - self._since

    def admit(self) -> None:
        self._since, self.queued = max(self._since, self._lane.moved), False
        self.admitted = now()
        self.turn.set_result(None)

    def credit(self) -> float:
        """Return how much longer, since the last call, the try has queued behind requests that the node served."""
        if self.queued:
            self._since = max(self._since, self._lane.moved)
        credit, self._credited = self._since - self._credited, self._since
        return credit

    def awaits_client(self) -> bool:
        """Report whether this try, or one that it queues behind, is held up by this process and not by the node."""
        slots = self._lane.active if self.queued else {self}
        connections = [slot.connection for slot in slots if slot.connection]
        slow = not all(slot.started for slot in slots) or awaits_client(connections)
        if slow and self.queued:
            self._lane.moved = now()  # spares the rest of the queue this check
        return slow

    def note_connected(self, connection: Connection) -> None:
        self.connection = connection
        if self._kind is Kind.POLL:
            self.note_served()
            self.leave()

    def note_served(self) -> None:
        self._lane.moved = now()

    def leave(self, _: object = None) -> None:
        self._lane.queue.pop(self, None)
        self._lane.active.discard(self)

        unused, self.reserved = self.reserved, None
        if unused:
            self._lanes.pass_on(unused)
        else:
            self._lanes.dispatch()


class Lanes:
    """The lanes of one client to one node."""

    def __init__(self, idle: list[Idle]) -> None:
        self.engine, self._idle = engine(), idle
        self.lanes = {kind: Lane() for kind in Kind}

    def enter(self, kind: Kind, at_once: bool) -> Slot:
        """Queue a try, which must `leave` in the end. With `at_once`, it neither queues nor counts."""
        slot = Slot(self, kind)
        if at_once:
            slot.admit()
        else:
            self.lanes[kind].queue[slot] = None
            self.dispatch()
        return slot

    def dispatch(self, may_open: bool = False) -> None:
        """Admit the tries that can start. `may_open` allows one further connection."""
        for lane in self.lanes.values():
            while lane.queue and len(lane.active) < MAX_ACTIVE:
                if not self._idle and len(lane.active) >= MIN_ACTIVE:
                    if not may_open:
                        self.engine.selector.when_idle[self._grow] = None
                        break
                    may_open = False

                slot, _ = lane.queue.popitem(last=False)
                if not slot.turn.cancelled():
                    slot.reserved = self._idle.pop() if self._idle else None
                    lane.active.add(slot)
                    slot.admit()

    def pass_on(self, unused: Idle) -> None:
        """Give the connection of a try that ended at its turn to the next one. A busy engine would not replace it."""
        self._idle.append(unused)
        self.dispatch()
        if self._idle and self._idle[-1] is unused:  # the client may be closed by now
            self._idle.pop().connection.sock.close()

    def _grow(self) -> None:
        self.dispatch(may_open=True)
