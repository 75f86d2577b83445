"""The README's recipes under real servers. `make test-python-servers` runs this file with Debian's Python."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import PACKAGE, TIMEOUT, Exchange, eventually, fetch

LAUNCHERS = {"uwsgi": ["/usr/bin/uwsgi_python3"], "celery": [sys.executable, "/usr/bin/celery"]}
APP = """
import os, rollcall
client = rollcall.Client()
def application(request, respond):
    if request["PATH_INFO"] == "/lock":
        client.lock("a").release()
    respond("200 OK", [])
    return [b"%d" % os.getpid()]
"""


class Server:
    def __init__(self, proxy, api, port):
        self.proxy, self.api, self.port, self.process = proxy, api, port, None
        self.address = f"127.0.0.1:{self.port}"

    def recipe(self, heading, old="", new=""):
        """Write the files of a section with a local address, and return its command."""
        section = (PACKAGE / "README.md").read_text().split(f"\n### {heading}\n")[1].split("\n##")[0]
        assert old in section
        section = section.replace(old, new).replace("8000", str(self.port)).replace("0.0.0.0", "127.0.0.1")
        *files, command = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
        for text in files:
            Path(text.split()[1]).write_text(text)
        return command

    def start(self, command, outage=True):
        if outage:
            self.proxy.faults[""] = Exchange.drop
        program, *args = command.split()
        launcher = LAUNCHERS.get(program, [sys.executable, "-m", program])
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

    def stop(self):
        """The TTL is longer than a test, so a lease that would expire is still listed."""
        self.process.terminate()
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


@pytest.mark.parametrize(("hook", "count"), [("when_ready(server)", 1), ("post_fork(server, worker)", 4)])
def test_gunicorn(server, hook, count):
    # A worker misses a signal that arrives before it has booted.
    Path("app.py").write_text(APP + "print('loaded')")
    server.start(server.recipe("gunicorn", "when_ready(server)", hook) + " --max-requests 2")
    eventually(server.get)
    ids = server.await_listed(count)
    eventually(lambda: server.logged("loaded") == 4)
    server.process.send_signal(signal.SIGHUP)
    eventually(lambda: server.logged("loaded") == 8 and server.logged("Worker exiting") == 4)
    server.await_listed(count, gone=ids if count > 1 else set())
    eventually(lambda: server.get("/lock") and server.logged("Autorestarting"))
    eventually(lambda: server.logged("loaded") == 8 + server.logged("Autorestarting"))
    server.await_listed(count)
    server.stop()


@pytest.mark.parametrize(("heading", "flags"), [("gunicorn", "--preload"), ("uWSGI", "")])
def test_view_made_at_import(server, heading, flags):
    Path("app.py").write_text(APP.replace("os.getpid()", "len(view.instances)") + "view = client.view('web')")
    server.start(f"{server.recipe(heading)} {flags}")
    eventually(lambda: server.get() is not None)
    server.proxy.faults.clear()
    eventually(server.get)


def test_uvicorn(server):
    server.start(server.recipe("FastAPI and uvicorn"))
    eventually(server.get)
    server.await_listed(4)
    with ThreadPoolExecutor() as pool:
        assert len(set(pool.map(lambda _: fetch(server.address, "POST", "/orders/%C3%A9")[1]["epoch"], range(8)))) == 8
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


@pytest.mark.parametrize("flags", ["", "--threads 2"])
def test_uwsgi(server, flags):
    server.start(f"{server.recipe('uWSGI')} {flags}")
    eventually(server.get)
    ids = server.await_listed(4)
    server.process.send_signal(signal.SIGHUP)
    server.await_listed(4, gone=ids)
    assert server.get("/lock")
    server.stop()


@pytest.mark.parametrize("setting", ["enable-threads", "lazy-apps"])
def test_uwsgi_names_the_missing_setting(server, setting):
    server.start(server.recipe("uWSGI", f"{setting} = true"))
    eventually(lambda: server.logged(f"each uWSGI worker: set {setting} = true\n"))


@pytest.mark.parametrize("flags", ["", "--enable-threads"])
def test_uwsgi_forks_after_a_call(server, flags):
    Path("app.py").write_text(APP + "client.alive()")
    server.start(f"uwsgi --http-socket {server.address} --module app --master {flags}", outage=False)
    worker = eventually(lambda: server.get("/lock"))
    os.kill(worker, signal.SIGHUP)
    eventually(lambda: server.get("/lock") not in (None, False, worker))


@pytest.mark.parametrize(("hook", "count"), [("worker_ready", 1), ("worker_process_init", 4)])
def test_celery(server, monkeypatch, hook, count):
    monkeypatch.setenv("CELERY_BROKER_URL", "filesystem://")
    Path("celeryconfig.py").write_text("""
broker_transport_options = {"data_folder_in": "queue", "data_folder_out": ".", "polling_interval": 0.1}
worker_enable_remote_control = False
""")
    monkeypatch.setenv("CELERY_CONFIG_MODULE", "celeryconfig")
    Path("queue").mkdir()
    server.start(server.recipe("Celery", "worker_ready", hook) + " --max-tasks-per-child 1 --loglevel info")
    eventually(lambda: server.logged(" ready."))
    ids = server.await_listed(count)
    subprocess.run([sys.executable, "-c", "import tasks; tasks.pay.delay(42)"], check=True, timeout=TIMEOUT)
    (message,) = Path().glob("*.celery.msg")
    message.rename("queue" / message)  # kombu would read a file that is still being written
    eventually(lambda: server.logged("succeeded"))
    if count > 1:
        server.await_listed(count, gone=eventually(lambda: ids - server.ids()))
    else:
        server.process.send_signal(signal.SIGHUP)
        server.await_listed(count, gone=ids)
    server.stop()
