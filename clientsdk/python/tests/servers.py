"""The README's recipes under real servers. `make test-python-servers` runs this file with Debian's Python."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import pytest
from harness import BINARY, PACKAGE, TIMEOUT, Exchange, eventually, fetch

LAUNCHERS = {"uwsgi": ["/usr/bin/uwsgi_python3"], "celery": [sys.executable, "/usr/bin/celery"]}
SLOW = """
import os, time
def slow():
    print("slow request")
    while not os.path.exists("proceed"):
        time.sleep(0.01)
"""
# Celery kills a child 0.1 s after SIGTERM, which a busy machine would spend before the report.
KILLS_LATE = """
import billiard.pool
billiard.pool.TimeoutHandler._trywaitkill = lambda self, worker: worker.terminate()
"""
APP = f"""{SLOW}
import rollcall
client = rollcall.Client()
def application(request, respond):
    if request["PATH_INFO"] == "/slow":
        slow()
    if request["PATH_INFO"] == "/lock":
        client.lock("a").release()
    respond("200 OK", [])
    return [b"%d" % os.getpid()]
"""
START = "rollcall.Client().start(service='web', address=':80')"
IN_PROCESS = "gunicorn without the rollcall command"
# The recipes, and the hooks that may have a plain `start`, with the number of their instances.
GUNICORNS = {"gunicorn": 1, IN_PROCESS: 1, "when_ready(server)": 1, "post_fork(server, worker)": 4}


class Server:
    def __init__(self, proxy, api, port):
        self.proxy, self.api, self.port, self.process = proxy, api, port, None
        self.address = f"127.0.0.1:{self.port}"

    def recipe(self, heading, old="", new=""):
        """Write the files of a section with a local address, and return its command."""
        section = (PACKAGE / "README.md").read_text().split(f"\n### {heading}\n")[1].split("\n##")[0]
        assert old in section
        section = section.replace(old, new).replace("8000", str(self.port)).replace("0.0.0.0", "127.0.0.1")
        section = section.replace("drain_wait=5", "drain_wait=0.1").replace("--drain-wait 5s", "--drain-wait 100ms")
        *files, command = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
        for text in files:
            Path(text.split()[1]).write_text(text)
        return command.replace("\\\n", "")

    def start(self, command, outage=True):
        if outage:
            self.proxy.faults[""] = Exchange.drop
        wrapper, _, command = command.rpartition(" -- ")
        program, *args = command.split()
        launcher = LAUNCHERS.get(program, [sys.executable, "-m", program])
        if wrapper:
            launcher = [BINARY, *wrapper.split()[1:], "--warn-after", "0", "--", *launcher]
        env = os.environ | {"ROLLCALL_ADDR": self.proxy.address, "PYTHONUNBUFFERED": "1"}
        with open("log", "a") as log:
            self.process = subprocess.Popen([*launcher, *args], env=env, stdout=log, stderr=log, start_new_session=True)

    def logged(self, text):
        return Path("log").read_text().count(text)

    def get(self, path="/health"):
        with contextlib.suppress(ConnectionError):
            status, body = fetch(self.address, "GET", path)
            return status == 200 and body

    def ids(self):
        return {lease["id"] for lease in self.api("alive")["alive"] if lease.get("service")}

    def await_listed(self, count, gone=frozenset()):
        """End the outage, and wait for so many instances, of which none is in `gone`."""
        self.proxy.faults.clear()
        return eventually(lambda: len(ids := self.ids()) == count and not ids & gone and ids)

    def stop_during_request(self):
        """The server must drain before it finishes its last request."""
        with ThreadPoolExecutor() as pool:
            request = pool.submit(self.get, "/slow")
            try:
                eventually(lambda: self.logged("slow request"))
                self.process.terminate()
                eventually(lambda: {lease["state"] for lease in self.api("alive")["alive"]} == {"draining"})
            finally:
                Path("proceed").touch()
            assert request.result()
        self.await_clean_exit()

    def stop(self):
        self.process.terminate()
        self.await_clean_exit()

    def await_clean_exit(self):
        """The TTL is longer than a test, so a lease that would expire is still listed."""
        self.process.wait(TIMEOUT)
        eventually(lambda: not self.api("alive")["alive"])
        # Incidents open in the order of the failures, so none can follow that of a last, deliberate one.
        epoch = self.api("leases/last", "PUT", body={"service": "last"})["epoch"]
        self.api("leases/last", "DELETE", f"epoch={epoch}&failed=true")
        incidents = eventually(lambda: self.api("incidents", query="state=all")["incidents"])
        assert [incident["subject"]["name"] for incident in incidents] == ["last"]


@pytest.fixture
def server(proxy, api, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("app.py").write_text(APP)
    with socket.socket() as reserved:  # Linux never assigns a bound port, but the server can still bind it
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        yield (server := Server(proxy, api, reserved.getsockname()[1]))
    if server.process:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(server.process.pid, signal.SIGKILL)
        server.process.wait()
        print(Path("log").read_text())


def gunicorn(server, form):
    if not form.endswith(")"):
        return server.recipe(form)
    command = server.recipe(IN_PROCESS)
    Path("gunicorn.conf.py").write_text(f"import rollcall\ndef {form}: {START}")
    return command


@pytest.mark.parametrize(("form", "count"), GUNICORNS.items())
def test_gunicorn(server, form, count):
    def await_workers(replaced):  # a worker misses a signal that arrives before it has booted
        eventually(lambda: server.logged("loaded") - 4 == server.logged("Worker exiting") >= replaced)

    Path("app.py").write_text(APP + "print('loaded')")
    server.start(gunicorn(server, form) + " --max-requests 5")
    eventually(server.get)
    ids = server.await_listed(count)
    await_workers(0)

    server.process.send_signal(signal.SIGHUP)
    await_workers(4)
    server.await_listed(count, gone=ids if count > 1 else set())

    eventually(lambda: server.get("/lock") and server.logged("Autorestarting"))
    await_workers(5)
    server.await_listed(count)
    server.stop_during_request()


@pytest.mark.parametrize("form", GUNICORNS)
@pytest.mark.parametrize("reload", [False, True])
def test_gunicorn_that_cannot_boot_opens_an_incident(server, api, form, reload):
    if not reload:
        Path("app.py").write_text("import missing")
    server.start(gunicorn(server, form).replace("--workers 4", "--workers 1"), outage=False)
    if reload:
        eventually(server.get)
        server.await_listed(1)
        Path("app.py").write_text("import missing")
        server.process.send_signal(signal.SIGHUP)

    assert server.process.wait(TIMEOUT) == 3
    (incident,) = eventually(lambda: api("incidents")["incidents"])
    assert "exit code 3" in str(incident)


@pytest.mark.parametrize(("heading", "flags"), [(IN_PROCESS, "--preload"), ("uWSGI", "")])
def test_view_made_at_import(server, heading, flags):
    Path("app.py").write_text(APP.replace("os.getpid()", "len(view.instances)") + "view = client.view('web')")
    server.start(f"{server.recipe(heading)} {flags}")
    eventually(lambda: server.get() is not None)
    server.proxy.faults.clear()
    eventually(server.get)


def test_uvicorn(server):
    server.start(server.recipe("FastAPI and uvicorn"))
    eventually(server.get)
    server.await_listed(1)
    with ThreadPoolExecutor() as pool:
        assert len(set(pool.map(lambda _: fetch(server.address, "POST", "/orders/%C3%A9")[1]["epoch"], range(8)))) == 8
    server.stop()


@pytest.mark.parametrize(
    ("command", "path"),
    [
        ("gunicorn --bind 127.0.0.1:PORT app:application", "/"),
        ("uvicorn --port PORT app:app", "/blocking"),
        ("uvicorn --port PORT app:app", "/awaiting"),
    ],
)
def test_error_that_passes_a_leave_in_a_handler_is_no_failure(server, api, command, path):
    Path("app.py").write_text("""
import fastapi, rollcall
def work():
    lease = rollcall.Client().register("a")
    try:
        1 / 0
    finally:
        lease.leave()
def application(environ, start_response):
    work()
app = fastapi.FastAPI()
app.get("/blocking")(work)
@app.get("/awaiting")
async def awaiting():
    work()
""")
    server.start(command.replace("PORT", str(server.port)), outage=False)

    def fails():
        with contextlib.suppress(ConnectionError), contextlib.closing(HTTPConnection(server.address)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status == 500

    eventually(fails)
    assert not api("leases/a")["certificate"].get("failed")
    server.stop()


def test_lease_inside_uvicorn_drains_and_outlives_the_port(server):
    Path("app.py").write_text(f"""{SLOW}
import fastapi, rollcall, socket
app = fastapi.FastAPI()
app.get("/slow")(lambda: slow() or time.sleep(5) or "ok")
@app.on_event("startup")
async def register():
    check = lambda: socket.create_connection(("127.0.0.1", {server.port})).close()
    await rollcall.aio.Client().start(service="web", ttl=4, health=check)
""")
    server.start(f"uvicorn --port {server.port} app:app")
    server.await_listed(1)
    server.stop_during_request()


def test_uvicorn_worker_that_stops_drains_no_other(server, api):
    Path("app.py").write_text("""
import contextlib, fastapi, os, rollcall
app = fastapi.FastAPI()
@contextlib.asynccontextmanager
async def lifespan(app):
    async with rollcall.aio.Client().start(str(os.getpid()), service="web", address=":80"):
        yield
app.router.lifespan_context = lifespan
""")
    server.start(f"uvicorn --workers 2 --port {server.port} app:app")
    stopped, other = server.await_listed(2)
    os.kill(int(stopped), signal.SIGTERM)
    server.await_listed(1, gone={stopped})
    assert api(f"leases/{other}")["state"] == "alive"
    server.stop()


def test_lock_as_a_fastapi_dependency(server, api):
    Path("app.py").write_text("""
import asyncio, fastapi, os, rollcall
client, app = rollcall.Client(), fastapi.FastAPI()
def stock():
    with client.lock("stock", report_errors=False):
        yield
@app.get("/", dependencies=[fastapi.Depends(stock)])
async def order():
    print("holding")
    while not os.path.exists("proceed"):
        await asyncio.sleep(0.01)
    raise fastapi.HTTPException(409)
""")
    server.start(f"uvicorn --port {server.port} app:app", outage=False)
    eventually(lambda: server.get("/openapi.json"))
    with ThreadPoolExecutor() as pool:
        first = pool.submit(fetch, server.address, "GET", "/")
        eventually(lambda: server.logged("holding"))
        second = pool.submit(fetch, server.address, "GET", "/")
        eventually(lambda: second.done() or api("locks/stock")["waiting"])
        Path("proceed").touch()
        assert first.result()[0] == second.result()[0] == 409
    server.stop()


def test_uwsgi(server):
    server.start(server.recipe("uWSGI"))
    eventually(lambda: server.logged("(default app)") == 4)  # a worker that is still loading misses the signal to stop
    server.await_listed(1)
    server.stop_during_request()


def uwsgi_with_leases(server, without=""):
    """Return the command of a uWSGI whose workers register themselves."""
    Path("app.py").write_text(APP + START)
    return server.recipe("uWSGI", without).rpartition(" -- ")[2]


@pytest.mark.parametrize("flags", ["", "--threads 2"])
def test_leases_inside_uwsgi(server, flags):
    server.start(f"{uwsgi_with_leases(server)} {flags}")
    eventually(server.get)
    ids = server.await_listed(4)
    server.process.send_signal(signal.SIGHUP)
    server.await_listed(4, gone=ids)
    assert server.get("/lock")
    server.stop()


@pytest.mark.parametrize("setting", ["enable-threads", "lazy-apps"])
def test_uwsgi_names_the_missing_setting(server, setting):
    server.start(uwsgi_with_leases(server, without=f"{setting} = true"))
    eventually(lambda: server.logged(f"each uWSGI worker: set {setting} = true\n"))


@pytest.mark.parametrize("flags", ["", "--enable-threads"])
def test_uwsgi_forks_after_a_call(server, flags):
    Path("app.py").write_text(APP + "client.alive()")
    server.start(f"uwsgi --http-socket {server.address} --module app --master {flags}", outage=False)
    worker = eventually(lambda: server.get("/lock"))
    os.kill(worker, signal.SIGHUP)
    eventually(lambda: server.get("/lock") not in (None, False, worker))


@pytest.fixture
def broker(server, monkeypatch):
    monkeypatch.setenv("CELERY_BROKER_URL", "filesystem://")
    Path("celeryconfig.py").write_text("""
broker_transport_options = {"data_folder_in": "queue", "data_folder_out": ".", "polling_interval": 0.1}
worker_enable_remote_control = False

# With this broker, a thread forks the successors of recycled children, and ends at the start of a shutdown.
# Celery asks the kernel to kill a child with its parent, which on Linux is that thread.
import celery.platforms
celery.platforms.set_pdeathsig = lambda name: None
""")
    monkeypatch.setenv("CELERY_CONFIG_MODULE", "celeryconfig")
    Path("queue").mkdir()


def send_task():
    subprocess.run([sys.executable, "-c", "import tasks; tasks.pay.delay(42)"], check=True, timeout=TIMEOUT)
    (message,) = Path().glob("*.celery.msg")
    message.rename("queue" / message)  # kombu would read a file that is still being written


@pytest.mark.parametrize(("hook", "count"), [("worker_ready", 1), ("worker_process_init", 4)])
def test_celery(server, broker, hook, count):
    server.start(server.recipe("Celery", "worker_ready", hook) + " --max-tasks-per-child 1 --loglevel info")
    eventually(lambda: server.logged(" ready."))
    ids = server.await_listed(count)
    send_task()
    eventually(lambda: server.logged("succeeded"))
    if count > 1:
        server.await_listed(count, gone=eventually(lambda: ids - server.ids()))
    else:
        server.process.send_signal(signal.SIGHUP)
        server.await_listed(count, gone=ids)
    server.stop()


def test_celery_hard_time_limit_fails_a_run(server, broker, api):
    command = server.recipe("Celery", 'print("paying for", order)', 'client.job("a")(slow)()')
    Path("tasks.py").write_text(SLOW + Path("tasks.py").read_text() + KILLS_LATE)
    server.start(f"{command} --time-limit 2", outage=False)
    server.await_listed(1)
    send_task()

    eventually(lambda: api("jobs/a").get("state") not in (None, "running"))
    assert [run["result"] for run in api("jobs/a")["runs"]] == ["failed"]


def test_celery_drains_while_it_finishes_a_task(server, broker, api):
    command = server.recipe("Celery", 'print("paying for", order)', "slow()")
    Path("tasks.py").write_text(SLOW + Path("tasks.py").read_text())
    server.start(command, outage=False)
    (id,) = server.await_listed(1)
    send_task()
    eventually(lambda: server.logged("slow request"))

    server.process.terminate()
    eventually(lambda: api(f"leases/{id}")["state"] == "draining")
    Path("proceed").touch()
    server.await_clean_exit()
