"""`close`, `leave` and `release` report an error that is propagating, and nothing else."""

import asyncio
import contextlib
import gc
import inspect
import signal
import sys
import textwrap
import threading
import weakref
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import create_autospec

import pytest
from harness import eventually, fetch, python

import rollcall

CRASH = "ZeroDivisionError at program.py:1"
PRELUDE = """def crash(): 1 / 0
import asyncio, contextlib, rollcall, signal, sys, types
from contextlib import AsyncExitStack, ExitStack, aclosing, closing, contextmanager, suppress
def throw(error): raise error
"""

# Each is the body of a function. END ends the lease, and `end` is that method.
CRASHES = {
    "finally": "try: crash()\nfinally: END",
    "finally with branches": """
        try: crash()
        finally:
            END
            for n in range(3):
                if n == 1: continue
                try: int("x")
                except ValueError: pass
                with suppress(KeyError): {}[n]
            while n: n -= 1
            assert not n
    """,
    "long finally": "try: crash()\nfinally:\n END\n if end:\n" + "  str(end)\n" * 200,
    "finally after another except": "try: crash()\nexcept KeyError: pass\nfinally: END",
    "finally after a handled error": """
        try: crash()
        finally:
            try: int("x")
            except ValueError: pass
            END
    """,
    "finally in finally": "try: crash()\nfinally:\n try: pass\n finally: END",
    "with in finally": "try: crash()\nfinally:\n with suppress(OSError): END",
    "helper": "DEF helper(): END\ntry: crash()\nfinally: AWAIT helper()",
    "helper that raises it again": """
        def peek():
            with suppress(Exception): raise
        try: crash()
        finally:
            peek()
            END
    """,
    "caught further up": "try:\n try: crash()\n finally: END\nexcept Exception: pass",
    "error in an except block": "try: int('x')\nexcept ValueError: crash()\nfinally: END",
    "raise": "try: crash()\nexcept Exception:\n END\n raise",
    "raise by name": "try: crash()\nexcept Exception as error:\n END\n raise error",
    "raise from": "try: crash()\nexcept Exception as error:\n END\n raise OSError from error",
    "hot code": """
        DEF attempt(fails):
            try: crash()
            finally:
                if fails: END
        for n in range(200):
            with suppress(ZeroDivisionError): AWAIT attempt(n == 199)
    """,
    "closing": "WITH CLOSING(types.SimpleNamespace(close=end, aclose=end)): crash()",
    "context manager": """
        @CONTEXTMANAGER
        DEF manager():
            try: yield
            finally: END
        WITH manager(): crash()
    """,
    "stack": "WITH STACK() as stack:\n stack.CALLBACK(end)\n crash()",
    "stack with a failing callback": "WITH STACK() as stack:\n stack.CALLBACK(end)\n stack.callback(crash)",
    "stack closed in finally": "stack = STACK()\nstack.CALLBACK(end)\ntry: crash()\nfinally: AWAIT stack.UNWIND()",
}

NO_CRASHES = {
    "no error": "try: pass\nfinally: END",
    "except": "try: crash()\nexcept Exception: END",
    "except by name": "try: crash()\nexcept Exception as error: END",
    "except before finally": "try: crash()\nexcept Exception: END\nfinally: pass",
    "finally after except": "try: crash()\nexcept Exception: pass\nfinally: END",
    "finally in except": "try: crash()\nexcept Exception:\n try: pass\n finally: END",
    "except after with": "with suppress(): pass\ntry: crash()\nexcept Exception: END",
    "except that returns": "try: crash()\nexcept Exception:\n END\n return",
    "except in a loop": "while True:\n try: crash()\n except Exception:\n  END\n  break",
    "except that may raise": "try: crash()\nexcept Exception:\n END\n if not end: raise",
    "except that exits": "try: crash()\nexcept Exception:\n END\n sys.exit(0)",
    "except that raises an exit": "try: crash()\nexcept Exception as error:\n END\n raise SystemExit(0) from error",
    "except that cancels": "try: crash()\nexcept Exception:\n END\n raise asyncio.CancelledError",
    "unrelated except": "DEF helper():\n try: pass\n finally: END\ntry: crash()\nexcept Exception: AWAIT helper()",
    "except KeyboardInterrupt": "try: throw(KeyboardInterrupt)\nexcept KeyboardInterrupt:\n END\n raise",
    "Ctrl-C": "try: throw(KeyboardInterrupt)\nfinally: END",
    "error after Ctrl-C": "try: throw(KeyboardInterrupt)\nexcept KeyboardInterrupt: crash()\nfinally: END",
    "exit 0": "try: sys.exit(0)\nfinally: END",
    "exit 143": "try: sys.exit(143)\nfinally: END",
    "cancellation": "try: throw(asyncio.CancelledError)\nfinally: END",
    "GeneratorExit": "try: throw(GeneratorExit)\nfinally: END",
    "context manager that recovers": """
        @CONTEXTMANAGER
        DEF manager():
            with suppress(Exception): yield
            END
        WITH manager(): crash()
    """,
    "stack that suppresses": """
        WITH STACK() as stack:
            stack.CALLBACK(end)
            stack.enter_context(suppress(Exception))
            crash()
    """,
    "WSGI handler": "DEF app(environ, start_response):\n try: crash()\n finally: END\nAWAIT app({}, None)",
    "ASGI handler": "DEF app(scope, receive, send):\n try: crash()\n finally: END\nAWAIT app({'type': 'http'}, 0, 0)",
}
CRASHES["ASGI lifespan"] = NO_CRASHES["ASGI handler"].replace("http", "lifespan")
if sys.version_info >= (3, 12):
    NO_CRASHES["except*"] = "try: crash()\nexcept* Exception: END"
    CRASHES["group"] = "try:\n try: crash()\n except Exception as e: raise ExceptionGroup('', [e])\nfinally: END"

# The words in capitals, for the blocking client and for asyncio.
WORDS = {
    "END": ("end()", "await end()"),
    "DEF": ("def", "async def"),
    "AWAIT ": ("", "await "),
    "WITH": ("with", "async with"),
    "CLOSING": ("closing", "aclosing"),
    "CONTEXTMANAGER": ("contextmanager", "contextlib.asynccontextmanager"),
    "STACK": ("ExitStack", "AsyncExitStack"),
    "CALLBACK": ("callback", "push_async_callback"),
    "UNWIND": ("close", "aclose"),
}


def define(body, asynchronous=False):
    source = "DEF main(end):\n" + textwrap.indent(textwrap.dedent(body), " ")
    for word, forms in WORDS.items():
        source = source.replace(word, forms[asynchronous])

    names = {}
    exec(compile(PRELUDE + source, "program.py", "exec"), names)
    return names["main"]


def ending():
    """Suppress what the programs raise on purpose. Since Python 3.12, that includes a group of these."""
    stops = (KeyboardInterrupt, SystemExit, GeneratorExit, asyncio.CancelledError)
    return contextlib.suppress(ZeroDivisionError, OSError, rollcall.Failure, *stops)


def run_blocking(body, method):
    with rollcall.Client() as client:
        holder = client.lock("a") if method == "release" else client.register()
        with ending():
            define(body)(getattr(client if method == "close" else holder, method))
        assert not holder.held
    return holder.id


def run_awaiting(body, method):
    async def main():
        async with rollcall.aio.Client() as client:
            holder = await (client.lock("a") if method == "release" else client.register())
            with ending():
                await define(body, asynchronous=True)(getattr(client if method == "close" else holder, method))
            assert not holder.held
        return holder.id

    return asyncio.run(main())


@pytest.fixture
def reason_of(api):
    def read(id):
        record = eventually(lambda: api(f"leases/{id}").get("certificate"))
        assert record["cause"] == "left"
        return record.get("reason")

    return read


@pytest.mark.parametrize("run", [run_blocking, run_awaiting])
@pytest.mark.parametrize("form", [*CRASHES, *NO_CRASHES])
def test_only_a_propagating_error_is_a_failure(reason_of, run, form):
    want = CRASH if form in CRASHES else None
    for method in "close", "leave", "release":
        assert reason_of(run((CRASHES | NO_CRASHES)[form], method)) == want, method


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        ("SystemExit(3)", "exit code 3 at program.py:4"),
        ("OSError('https://ann:secret@db')", "OSError at program.py:4"),
        ("rollcall.Failure('disk full')", "disk full"),
    ],
)
def test_reason_follows_the_rules_of_a_block(client, reason_of, error, reason):
    lease = client.register()
    with ending():
        define(f"try: throw({error})\nfinally: END")(lease.leave)
    assert reason_of(lease.id) == reason


def test_given_reason_wins(reason_of):
    assert reason_of(run_blocking("try: crash()\nfinally: end.__self__.close('disk full')", "close")) == "disk full"


@pytest.mark.parametrize(
    "call",
    [
        "asyncio.shield(client.close())",
        "asyncio.wait_for(client.close(), 30)",
        "asyncio.gather(client.close())",
        "asyncio.create_task(client.close())",
    ],
)
def test_crash_reaches_another_task(reason_of, call):
    body = f"client = end.__self__\ntry: crash()\nfinally: await {call}"
    assert reason_of(run_awaiting(body, "close")) == CRASH


def test_crash_reaches_another_thread(client, reason_of):
    lease = client.register()
    with ending():
        asyncio.run(define("try: crash()\nfinally: await asyncio.to_thread(end.leave)", asynchronous=True)(lease))
    assert reason_of(lease.id) == CRASH


def test_crash_of_one_task_is_not_that_of_another(reason_of):
    body = """
        async def failing():
            try: crash()
            finally: await asyncio.sleep(60)
        task = asyncio.create_task(failing())
        await asyncio.sleep(0)
        END
        task.cancel()
        await task
    """
    assert reason_of(run_awaiting(body, "leave")) is None


@pytest.mark.parametrize("option", [{"report_errors": False}, {"per_request": True}])
def test_lock_that_reports_no_errors_stays_silent(client, reason_of, option):
    lock = client.lock("a", **option)
    with ending():
        define(CRASHES["finally"])(lock.release)
    assert reason_of(lock.id) is None


def test_lease_that_the_cleanup_takes_has_not_failed(client, reason_of):
    def clean_up():
        client.register("left").leave()
        client.register("closed")
        client.close()

    client.register("earlier")
    with ending():
        define(CRASHES["finally"])(clean_up)
    assert [reason_of(id) for id in ("earlier", "left", "closed")] == [CRASH, None, None]


def test_lease_from_an_except_block_can_fail_later(client, reason_of):
    try:
        raise ZeroDivisionError
    except ZeroDivisionError:
        lease = client.register()
    with ending():
        define(CRASHES["finally"])(lease.leave)
    assert reason_of(lease.id) == CRASH


def test_stop_that_interrupts_a_cleanup_is_no_failure(client, reason_of):
    lease = client.register()
    previous = signal.signal(signal.SIGTERM, lambda number, frame: lease.leave())
    try:
        with ending():
            define(CRASHES["finally"])(lambda: signal.raise_signal(signal.SIGTERM))
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert reason_of(lease.id) is None


def test_error_in_a_request_handler_is_no_failure(client, reason_of):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            define(CRASHES["finally"])(lease.leave)

    lease = client.register()
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        (thread := threading.Thread(target=server.handle_request)).start()
        with pytest.raises(ConnectionError):
            fetch(f"127.0.0.1:{server.server_port}", "GET", "/")
        thread.join()
    assert reason_of(lease.id) is None


@pytest.mark.parametrize(
    ("source", "status", "reason"),
    [
        ("try: 1 / 0\nfinally: client.close()", 1, "ZeroDivisionError at <string>:4"),
        ("try: 1 / 0\nexcept Exception as e: client.close(); raise e", 1, "ZeroDivisionError at <string>:4"),
        ("try: 1 / 0\nexcept Exception: client.close()", 0, None),
        ("def deep(): deep()\ntry: deep()\nfinally: client.close()", 1, "RecursionError at <string>:4"),
        ("import atexit; atexit.register(client.close); 1 / 0", 1, "ZeroDivisionError at <string>:4"),
        ("import atexit; atexit.register(client.close); sys.exit(3)", 3, "exit code 3"),
        ("import atexit; atexit.register(client.close)", 0, None),
        ("import atexit; atexit.register(lambda: client.register('a').leave()); 1 / 0", 1, None),
    ],
)
def test_end_of_a_program(reason_of, source, status, reason):
    python(f"client.register('a')\n{source}", status)
    assert reason_of("a") == reason


def test_report_keeps_no_frames_alive(client):
    class Local:
        pass

    def fail(local):
        try:
            raise ZeroDivisionError
        finally:
            lease.leave()

    lease, local = client.register(), Local()
    alive = weakref.ref(local)
    with ending():
        fail(local)

    del local
    eventually(lambda: (gc.collect(), alive() is None)[1])


def test_methods_look_like_methods():
    assert inspect.iscoroutinefunction(rollcall.aio.Client().close)
    assert list(inspect.signature(rollcall.Client().close).parameters) == ["failed"]
    create_autospec(rollcall.Client, instance=True).close()
    asyncio.run(create_autospec(rollcall.aio.Lease, instance=True).leave())
