import json
import os
import uuid
from types import SimpleNamespace

import pytest
from harness import TIMEOUT, Proxy, command, fetch, run_node

import rollcall

CLOCK_USERS = ("_engine", "_cluster", "_progress", "_keeper", "_backlog", "_settler", "_contender", "_feeds", "_view")
CLOCK_USERS += ("_lanes", "_turns")

for name in [name for name in os.environ if name.startswith("ROLLCALL_") or name.upper().endswith("_PROXY")]:
    del os.environ[name]


@pytest.fixture(scope="session")
def node():
    with run_node() as address:
        yield address


@pytest.fixture(scope="session")
def secured(tmp_path_factory):
    """A node in the middle of a rotation, which accepts the secrets "new" and "old"."""
    folder = tmp_path_factory.mktemp("secrets")
    secrets = {name: command("secret", "new") for name in ("new", "old", "foreign")}
    for name, text in {**secrets, "both": f"{secrets['new']}\n{secrets['old']}"}.items():
        (folder / name).touch(0o600)
        (folder / name).write_text(text)
    tokens = {name: command("secret", "show", "admin-token", "--secret-file", folder / name) for name in secrets}
    ca = command("secret", "show", "ca", "--secret-file", folder / "new")
    with run_node("--secret-file", folder / "both", "--allowed-hosts", "node.test") as address:
        yield SimpleNamespace(address=address, tokens=tokens, ca=ca)


@pytest.fixture(autouse=True)
def api(node, monkeypatch):
    """Give the test a namespace, and a way to send requests to it without the client."""
    namespace = uuid.uuid4().hex
    monkeypatch.setenv("ROLLCALL_ADDR", node)
    monkeypatch.setenv("ROLLCALL_NS", namespace)

    def request(path, method="GET", query="", body=None):
        return fetch(node, method, f"/v1/{path}?ns={namespace}&{query}", body and json.dumps(body))[1]

    return request


@pytest.fixture(autouse=True)
def recorded_starts(monkeypatch):
    """Let a job's block find its start recorded, also on a busy machine."""
    monkeypatch.setattr(rollcall._runs, "START_WAIT", TIMEOUT)


@pytest.fixture
def client():
    with rollcall.Client() as client:
        yield client


@pytest.fixture
def proxy(node):
    with Proxy(node) as proxy:
        yield proxy


@pytest.fixture
def proxied(proxy):
    with rollcall.Client(proxy.address) as client:
        yield client
        proxy.faults.clear()


@pytest.fixture
def skip_time(monkeypatch):
    """Move the clock of leases and locks forward, as a suspend does."""

    def skip(seconds):
        before = rollcall._keeper.now
        for module in CLOCK_USERS:
            monkeypatch.setattr(getattr(rollcall, module), "now", lambda: before() + seconds)
        rollcall._engine.engine().loop.call_soon_threadsafe(lambda: None)

    return skip
