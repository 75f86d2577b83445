"""Application servers that fork or end their processes without Python's hooks, and how they show their state."""

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterable
from types import FrameType
from typing import Any

from ._exits import HOOKS, main_stack

# How the main object of a server shows that it has begun to stop. Reading that leaves its signal handlers alone.
_STOPPING: dict[str, Callable[[Any], object]] = {
    "gunicorn.arbiter": lambda master: vars(master).get("LISTENERS") == [],
    "gunicorn.workers.base": lambda worker: not getattr(worker, "alive", True),
    "uvicorn.server": lambda server: getattr(server, "should_exit", False),
}

# The modules and functions that call the handlers of servers other than WSGI and ASGI, and survive their exceptions.
_CALLS_HANDLERS = {
    ("aiohttp.web_protocol", "_handle_request"),
    ("asgiref.sync", "thread_handler"),
    ("celery.app.trace", "trace_task"),
    ("django.core.handlers.exception", "inner"),
    ("grpc._server", "_stream_response_in_pool"),
    ("grpc._server", "_unary_response_in_pool"),
    ("socketserver", "finish_request"),
    ("tornado.web", "_execute"),
}


def serves_request(stack: Iterable[FrameType]) -> bool:
    """Report whether this stack of the current thread is inside the handler of a request or task."""
    if threading.current_thread().name == "AnyIO worker thread" and "starlette" in sys.modules:  # a blocking handler
        return True
    return any(map(_calls_handler, stack))


def _calls_handler(frame: FrameType) -> bool:
    code = frame.f_code
    parameters = code.co_varnames[: code.co_argcount]
    if "start_response" in parameters:  # WSGI
        return True
    if parameters[-3:] == ("scope", "receive", "send"):  # ASGI, which also runs the lifespan of the application
        scope = frame.f_locals.get("scope")
        return isinstance(scope, dict) and scope.get("type") in ("http", "websocket")
    return (frame.f_globals.get("__name__"), code.co_name) in _CALLS_HANDLERS


def _uwsgi(name: str) -> int | None:
    value = getattr(sys.modules.get("uwsgi"), name, None)
    return value() if callable(value) else value


def before_uwsgi_fork() -> bool:
    """Report whether uWSGI will fork its workers from this process."""
    return _uwsgi("worker_id") == 0 and _uwsgi("masterpid") in (0, os.getpid())


def uwsgi_lacks() -> list[str]:
    """Return the settings that uWSGI still needs for work that continues between requests.

    Without threads, an idle worker keeps the GIL. The master runs no exit handlers, and a worker hangs if it
    is forked while another thread has the GIL or waits for it.
    """
    lacks = {"enable-threads": _uwsgi("has_threads") == 0, "lazy-apps": before_uwsgi_fork()}
    return [f"{setting} = true" for setting in lacks if lacks[setting]]


def require_background(what: str) -> None:
    if settings := uwsgi_lacks():
        raise RuntimeError(f"{what} needs a background thread in each uWSGI worker: set {' and '.join(settings)}")


def at_celery_exit(receiver: Callable[..., None]) -> None:
    """Celery skips atexit: it ends its children with os._exit, and restarts with exec. A receiver is added once."""
    for name in ("worker_process_shutdown", "worker_shutdown"):
        if hook := getattr(sys.modules.get("celery.signals"), name, None):
            hook.connect(receiver)


def celery_stopping() -> bool:
    """Report whether a signal has told this Celery worker to stop."""
    state = sys.modules.get("celery.worker.state")
    return any(getattr(state, flag, None) is not None for flag in ("should_stop", "should_terminate"))


def find_server() -> Callable[[], bool] | None:
    """Return a function that reports whether the server of this process is stopping, or None without a server."""
    if not HOOKS or not any(module in sys.modules for module in (*_STOPPING, "celery.worker.state")):
        return None
    running = [frame.f_locals.get("self") for frame in main_stack() if frame.f_globals.get("__name__") in _STOPPING]

    def stopping() -> bool:
        if celery_stopping():
            return True

        # A gunicorn worker is not on the stack in post_fork, nor is a uvicorn that runs in such a worker.
        handling = getattr(signal.getsignal(signal.SIGTERM), "__self__", None)
        return any(
            _STOPPING[kind.__module__](server)
            for server in (*running, handling)
            for kind in type(server).__mro__
            if kind.__module__ in _STOPPING
        )

    return stopping
