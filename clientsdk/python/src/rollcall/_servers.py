"""Application servers that fork or end their processes without Python's hooks."""

import os
import sys
from collections.abc import Callable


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
        if signal := getattr(sys.modules.get("celery.signals"), name, None):
            signal.connect(receiver)
