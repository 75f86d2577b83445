"""Who asks for a lock, so that a caller that would wait for itself gets an error.

The thread or task alone proves nothing: a pool's thread enters a FastAPI dependency, and then serves the next
request. A caller waits for itself only while the function that has the lock's `with` block is on its stack.
"""

import inspect
import sys
import traceback
from types import FrameType
from typing import NamedTuple


class Caller(NamedTuple):
    worker: object = None  # the thread or task
    stack: frozenset[int] = frozenset()  # the ids of its frames, which are valid only while it waits
    block: FrameType | None = None  # the function that has entered the `with` block

    def calling(self) -> "Caller":
        """Add the current stack."""
        return Caller(self.worker, self.stack | {id(frame) for frame, _ in traceback.walk_stack(sys._getframe(1))})

    def entering(self) -> "Caller":
        """Note the program's frame, except that of a generator, which must remain free to be collected."""
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__name__", "").startswith("rollcall."):
            frame = frame.f_back
        generator = frame.f_code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR)
        return Caller(self.worker, block=None if generator else frame)
