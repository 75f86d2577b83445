"""A run that was asked to stop is no failure, but one that has hit a time limit is."""

import asyncio
import contextlib
import signal
import threading

import pytest
from harness import eventually, python

PRELUDE = """
import asyncio, time
rollcall._runs.START_WAIT = 30
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell ignores it in background jobs

def work_until(number):
    with client.job("a"):
        os.kill(os.getpid(), number)
        time.sleep(100)

def work_in_daemon():
    started = threading.Event()
    threading.Thread(target=client.job("a")(lambda: started.set() or time.sleep(100)), daemon=True).start()
    started.wait()
"""
EXITS = "signal.signal(signal.{0}, lambda number, frame: sys.exit({1}))\nwork_until(signal.{0})"
TIME_LIMIT = """
class TimeLimit(BaseException):
    pass
def expire(number, frame):
    raise TimeLimit
signal.signal(signal.SIGALRM, expire)
work_until(signal.SIGALRM)
"""
IN_TASK = """
@client.job("a")
async def work():
    os.kill(os.getpid(), signal.SIGINT)
    await asyncio.sleep(100)
asyncio.run(work())
"""
ENDINGS = {  # the program, its status, and the result of its run
    "Ctrl-C": ("work_until(signal.SIGINT)", -signal.SIGINT, "stopped"),
    "Ctrl-C in a task": (IN_TASK, -signal.SIGINT, "stopped"),
    "SIGTERM without a handler": ("work_until(signal.SIGTERM)", -signal.SIGTERM, "running"),
    "handler exits with 0": (EXITS.format("SIGTERM", 0), 0, "stopped"),
    "handler exits with 1": (EXITS.format("SIGTERM", 1), 1, "stopped"),
    "alarm exits with 1": (EXITS.format("SIGALRM", 1), 1, "failed"),
    "time limit": (TIME_LIMIT, 1, "failed"),
    "work exits with 143": ("with client.job('a'): sys.exit(143)", 143, "stopped"),
    "work exits with 0": ("with client.job('a'): sys.exit()", 0, "ok"),
    "exit beside a daemon": ("work_in_daemon()", 0, "stopped"),
    "crash beside a daemon": ("work_in_daemon(); 1 / 0", 1, "failed"),
}


def results(api):
    return [run["result"] for run in api("jobs/a").get("runs", [])]


@pytest.mark.parametrize("ending", ENDINGS)
def test_end_of_the_process(api, ending):
    source, status, want = ENDINGS[ending]
    python(PRELUDE + source, status)

    assert results(api) == [want]
    assert (api("jobs/a")["state"] == "failed") == (want == "failed")


class BaseExceptionGroup(BaseException):
    """Stands in for the built-in class, which Python 3.10 lacks."""

    def __init__(self, *exceptions):
        self.exceptions = exceptions


TrioCancelled = type("Cancelled", (BaseException,), {"__module__": "trio"})
RAISED = {
    "trio's cancellation": (TrioCancelled(), "stopped"),
    "group of stops": (BaseExceptionGroup(TrioCancelled(), KeyboardInterrupt()), "stopped"),
    "group with an error": (BaseExceptionGroup(TrioCancelled(), ValueError()), "failed"),
    "unknown exception": (BaseException(), "failed"),
}


@pytest.mark.parametrize("name", RAISED)
def test_only_a_known_stop_is_no_failure(client, api, name):
    error, want = RAISED[name]
    with pytest.raises(type(error)), client.job("a"):
        raise error
    assert results(api) == [want]


def test_block_leaves_signals_to_the_program():
    assert python("""
        with client.job("a"):
            print(signal.getsignal(signal.SIGTERM) is signal.SIG_DFL, signal.set_wakeup_fd(-1))
    """) == ["True -1"]


@pytest.mark.parametrize(("during", "want"), [("start", "stopped"), ("work", "stopped"), ("end", "ok")])
def test_cancelled_task(proxy, proxied, api, during, want):
    reached = threading.Event()

    def lose_response(exchange):
        exchange.forward()
        reached.set()
        exchange.hang()

    def lose_request(exchange):
        reached.set()
        exchange.hang()

    @proxied.job("a")
    async def work():
        if during == "end":
            proxy.once("runs", lose_request)
        else:
            reached.set()
            await asyncio.sleep(100)

    async def main():
        task = asyncio.create_task(work())
        await asyncio.to_thread(reached.wait)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task

    if during == "start":
        proxy.once("runs", lose_response)
    asyncio.run(main())
    eventually(lambda: results(api) == [want])
