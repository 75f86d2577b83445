"""How the end of a process ends its leases."""

import signal
import subprocess
import sys
import textwrap

import pytest
from harness import PYTHON, TIMEOUT, Exchange, eventually, python

SINCE_3_12 = pytest.mark.skipif(sys.version_info < (3, 12), reason="needs sys.monitoring")
CAUGHT = "try: sys.exit(3)\nexcept SystemExit"


@pytest.fixture
def spawn(tmp_path):
    """Start a program from a file, and return it once it has printed a line."""
    started = []

    def start(source):
        prelude = "import asyncio, os, rollcall, signal, sys, time\nclient = rollcall.Client()\n"
        (tmp_path / "program.py").write_text(prelude + textwrap.dedent(source))
        args = [*PYTHON, "-Wignore::ResourceWarning", tmp_path / "program.py"]
        started.append(subprocess.Popen(args, stdout=subprocess.PIPE))
        assert started[-1].stdout.readline()
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()


def end_of(api, id):
    record = eventually(lambda: api(f"leases/{id}").get("certificate"))
    return record["cause"], record.get("reason")


@pytest.mark.parametrize(
    ("ending", "status", "reason"),
    [
        ("sys.exit(3)", 3, "exit code 3"),
        ("sys.exit('no database')", 1, "exit code 1"),
        ("async def main(): sys.exit(3)\nimport asyncio; asyncio.run(main())", 3, "exit code 3"),
        (f"{CAUGHT}: raise", 3, "exit code 3"),
        pytest.param("raise SystemExit(3)", 3, "exit code 3", marks=SINCE_3_12),
        ("class Halt(BaseException): pass\nraise Halt('no worker')", 1, "Halt at <string>:5"),
        ("import asyncio; raise asyncio.CancelledError", 1, None),
        ("sys.exit(0)", 0, None),
        ("sys.exit(128 + signal.SIGTERM)", 143, None),
        (f"{CAUGHT} as error: kept = error", 0, None),
        (f"{CAUGHT}: pass\nraise SystemExit", 0, None),
        (f"{CAUGHT}: raise SystemExit(0)", 0, None),
        (f"{CAUGHT} as error: kept = error\nexit()", 0, None),
        ("def main():\n try: sys.exit(3)\n finally: exit(0)\nmain()", 0, None),
        ("def main():\n try:\n  with open(os.devnull): sys.exit(3)\n finally: print()\nmain()", 3, "exit code 3"),
        ("signal.signal(15, lambda *_: sys.exit(1)); signal.raise_signal(15)", 1, None),
        ("signal.signal(6, lambda number, frame: sys.exit(1)); signal.raise_signal(6)", 1, "exit code 1"),
        ("import pickle; pickle.loads(pickle.dumps(sys.exit))(3)", 3, "exit code 3"),
        ("threading.Thread(target=sys.exit, args=[3]).start()", 0, None),
    ],
)
def test_exit_status_decides_on_a_failure(api, ending, status, reason):
    python(f"client.register('a')\n{ending}", status)
    assert end_of(api, "a") == ("left", reason)


def test_handler_of_sigchld_does_not_interrupt_the_report(api):
    source = """
        def halt(*_): raise BaseException
        def interrupting(*args, **kwargs): signal.raise_signal(signal.SIGCHLD); run(*args, **kwargs)
        client.register('a')
        run, rollcall._keeper.run = rollcall._keeper.run, interrupting
        signal.signal(signal.SIGCHLD, halt)
        sys.exit(3)
    """
    python(textwrap.dedent(source), 3)
    assert end_of(api, "a") == ("left", "exit code 3")


def test_interrupted_fork_hook_does_not_stall_the_report(api):
    python("client.register('a'); rollcall._engine._before_fork(); sys.exit(3)", 3)
    assert end_of(api, "a") == ("left", "exit code 3")


def test_status_that_main_returns_counts(api):
    python("sys.exit(client.register('a') and 3)", 3)
    assert end_of(api, "a") == ("left", "exit code 3")


def test_program_that_fails_before_its_first_check_opens_an_incident(api):
    source = "rollcall._keeper.log.disabled = True; client.start('{}', service='web', address=':80', health=bool)"
    python(source.format("stopped"))
    python(source.format("broken") + "; sys.exit(3)", 3)

    (incident,) = eventually(lambda: api("incidents")["incidents"])
    assert incident["subject"]["name"] == "web" and "exit code 3" in str(incident)
    assert api("leases/stopped")["code"] == "lease_not_found"


WORKERS = """
import concurrent.futures, ctypes, multiprocessing
def enter(name, barrier, ending=""):
    client.register(f"{name}-{os.getpid()}")
    barrier.wait()
    exec(ending)
if __name__ == "__main__":
    context = multiprocessing.get_context(METHOD)
    barrier = context.Barrier(2)
    def run(name, ending, status, stop=False):
        process = context.Process(target=enter, args=(name, barrier, ending))
        process.start(), barrier.wait()
        if stop:
            time.sleep(0.1), process.terminate()
        process.join()
        assert process.exitcode == status, (name, process.exitcode)

    pool = context.Pool(1, enter, ("joined", barrier))
    barrier.wait(), pool.close(), pool.join()
    with context.Pool(1, enter, ("terminated", barrier)) as pool:
        barrier.wait(), pool.map(abs, range(3))
    with concurrent.futures.ProcessPoolExecutor(1, context, enter, ("executor", barrier)) as executor:
        executor.submit(abs, 1), barrier.wait()
    # A second lock of a mutex blocks in C, and no signal interrupts that.
    run("blocked", "list(map(ctypes.CDLL(None).pthread_mutex_lock, [bytes(99)] * 2))", -signal.SIGTERM, True)
    run("raised", "sys.stderr = open(os.devnull, 'w'); 1 / 0", 1)
    run("killed", "os.kill(os.getpid(), signal.SIGKILL)", -signal.SIGKILL)
    print("done")
"""


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_workers_of_multiprocessing_fail_only_if_they_crash(client, spawn, method):
    events = client.watch()
    next(events)
    assert spawn(WORKERS.replace("METHOD", repr(method))).wait(TIMEOUT) == 0

    ends = {}
    while not (event := events.get(TIMEOUT)).id.startswith("killed"):
        if event.type == "left":
            ends[event.id.partition("-")[0]] = event.raw["certificate"].get("reason")
    assert ends == {"joined": None, "terminated": None, "executor": None, "blocked": None, "raised": "exit code 1"}
    assert [instance.id for instance in client.alive()] == [event.id]


def test_handlers_of_the_program_stay():
    assert (
        python("""
        import multiprocessing
        def check():
            with client.register(), client.lock("a", min_hold=0.05):
                pass
            print(signal.getsignal(signal.SIGTERM) in (signal.SIG_DFL, print))
        check()
        signal.signal(signal.SIGTERM, print)
        check()
        multiprocessing.get_context("fork").Process(target=check).start()
    """)
        == ["True"] * 3
    )


@pytest.mark.parametrize("options", ["", "drain_wait=500"])
def test_child_can_be_terminated_right_after_its_fork(options):
    python(f"""
        import multiprocessing, time
        context = multiprocessing.get_context("fork")
        def parent():
            client.register({options})
            for _ in range(20):
                (child := context.Process(target=time.sleep, args=[10])).start()
                child.terminate(), child.join()
                assert child.exitcode == -signal.SIGTERM
        (process := context.Process(target=parent)).start()
        process.join()
        assert process.exitcode == 0
    """)


def test_setting_turns_all_hooks_off(monkeypatch):
    monkeypatch.setenv("ROLLCALL_PYTHON_HOOKS", "0")
    source = """
        import multiprocessing, types
        def check():
            signal.signal = sys.modules["_signal"].signal = signal.set_wakeup_fd = None
            with client.register(service="a"), client.lock("a", min_hold=0.05), client.job("j"):
                print(type(sys.exit) is type(os._exit) is types.BuiltinFunctionType)
            print(sys.version_info < (3, 12) or not any(map(sys.monitoring.get_tool, range(6))))
            try:
                client.register(drain_wait=5)
            except RuntimeError as error:
                print("rollcall run" in str(error))
        multiprocessing.get_context("fork").Process(target=check).start()
    """
    assert python(source) == ["True"] * 3


HOLD = "with client.lock('a', min_hold=500): "
HANDLER = "signal.signal(signal.SIGTERM, lambda number, frame: sys.exit())\n"
AIO_HOLD = f"async def main():\n async with rollcall.aio.Client() as client, {HOLD[5:]}pass\nasyncio.run(main())"
HOLDS = {
    "block": (f"{HOLD}pass", signal.SIGTERM, -signal.SIGTERM),
    "exit": (f"{HOLD}sys.exit()", signal.SIGTERM, -signal.SIGTERM),
    "release": ("client.lock('a', min_hold=500).release()", signal.SIGTERM, -signal.SIGTERM),
    "handler": (f"{HANDLER}{HOLD}pass", signal.SIGTERM, 0),
    "handler during the work": (f"{HANDLER}{HOLD}\n print()\n while True: time.sleep(0.01)", signal.SIGTERM, 0),
    "interrupt": (f"{HOLD}pass", signal.SIGINT, -signal.SIGINT),
    "aio": (AIO_HOLD, signal.SIGTERM, -signal.SIGTERM),
    "aio interrupt": (AIO_HOLD, signal.SIGINT, -signal.SIGINT),
}
ANNOUNCE_RELEASE = """
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell ignores it in background jobs
real = rollcall._keeper.Keeper._release
rollcall._keeper.Keeper._release = lambda *args: print() or real(*args)
"""


@pytest.mark.parametrize("form", HOLDS)
def test_signal_ends_min_hold_without_a_failure(client, api, spawn, form):
    source, number, status = HOLDS[form]
    process = spawn(ANNOUNCE_RELEASE + source)
    (holder,) = client.holders("a")
    process.send_signal(number)

    assert process.wait(TIMEOUT) == status
    assert end_of(api, holder.id) == ("left", None) and not client.holders("a")


def test_exit_inside_the_block_waits_for_min_hold(api):
    id, held = python("""
        import time
        began = time.monotonic()
        try:
            with client.lock("a", min_hold=0.3) as lock:
                sys.exit()
        finally:
            print(lock.id, time.monotonic() - began, sep="\\n")
    """)
    assert float(held) >= 0.3 and end_of(api, id) == ("left", None)


@pytest.mark.parametrize(("handler", "status"), [("signal.SIG_DFL", -signal.SIGTERM), ("lambda *_: sys.exit()", 0)])
def test_drain_wait_ends_at_a_second_signal(api, spawn, handler, status):
    process = spawn(f"""
        signal.signal(signal.SIGTERM, {handler})
        print(client.register("a", drain_wait=500), client.register("b", drain_wait=500))
        while True:
            time.sleep(0.01)
    """)
    process.terminate()
    eventually(lambda: api("leases/a")["state"] == api("leases/b")["state"] == "draining")
    assert process.poll() is None

    process.terminate()
    assert process.wait(TIMEOUT) == status and end_of(api, "a") == ("left", None)


def test_drain_wait_ends_without_the_cluster(proxy, spawn, monkeypatch):
    monkeypatch.setenv("ROLLCALL_ADDR", proxy.address)
    proxy.faults["PATCH"] = Exchange.hang
    process = spawn("print(rollcall.Client(timeout=500).register(drain_wait=0.1))\nwhile True: time.sleep(0.01)")
    process.terminate()
    assert process.wait(TIMEOUT) == -signal.SIGTERM


def test_drain_wait_refuses_a_signal_that_it_cannot_delay():
    (line,) = python("""
        import asyncio
        async def main():
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, print)
            try:
                await rollcall.aio.Client().start(drain_wait=5)
            except RuntimeError as error:
                print(error)
        asyncio.run(main())
    """)
    assert "rollcall run --drain-wait" in line
