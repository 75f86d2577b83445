"""A client as the argument of another process."""

import copy
import pickle
import ssl
import subprocess
import textwrap

import pytest
from harness import PYTHON, TIMEOUT, eventually, python

import rollcall

METHODS = ["fork", "spawn", "forkserver"]


@pytest.fixture
def run_program(tmp_path):
    """Run `main(context)` from a file, and return its lines. It must not write to stderr, not even a warning."""

    def run(source, method):
        prelude = "import asyncio, concurrent.futures, io, multiprocessing, os, rollcall, sys, threading\n"
        start = f"if __name__ == '__main__': main(multiprocessing.get_context({method!r}))"
        (tmp_path / "program.py").write_text(prelude + textwrap.dedent(source) + start)

        result = subprocess.run([*PYTHON, tmp_path / "program.py"], capture_output=True, text=True, timeout=TIMEOUT)
        assert (result.returncode, result.stderr) == (0, "")
        return result.stdout.splitlines()

    return run


@pytest.mark.parametrize("method", METHODS)
def test_child_gets_the_settings_and_no_lease(run_program, secured, api, method):
    """The environment names another node and namespace."""
    source = f"""
        def child(client, awaiting, ending):
            client.register(ending)
            async def count():
                async with awaiting:
                    return len(await awaiting.alive())
            print(asyncio.run(count()), client._core.timeout, client._core.low_traffic)

            sys.stderr = io.StringIO()
            try:
                if ending != "returns":
                    1 / 0
            finally:
                if ending == "closes":
                    client.close()

        def main(context):
            settings = dict(token={secured.tokens["new"]!r}, namespace="n" + os.environ["ROLLCALL_NS"])
            client = rollcall.Client({secured.address!r}, timeout=20, low_traffic=True, **settings)
            awaiting = rollcall.aio.Client({secured.address!r}, **settings)
            with client, client.register("parent") as lease:
                events = client.watch()
                next(events)
                for ending in "returns", "raises", "closes":
                    process = context.Process(target=child, args=(client, awaiting, ending))
                    process.start()
                    process.join()
                    end = next(event for event in events if event.type == "left")
                    print(end.id, end.raw["certificate"].get("reason", "clean").partition(" at ")[0])
                print(lease.held, [instance.id for instance in client.alive()])
    """
    child = "2 20 True"
    want = [child, "returns clean", child, "raises exit code 1", child, "closes ZeroDivisionError", "True ['parent']"]
    assert run_program(source, method) == want
    assert not api("alive")["alive"]


POOLS = """
    def task(client):
        with client.lock("a"):
            return len(os.listdir("/proc/self/fd")), threading.active_count()

    def closing_task(client):
        with client:
            return len(client.alive())

    def register(client):
        client.register()

    def main(context):
        with rollcall.Client() as client:
            with POOL as pool:
                call = lambda function, client: CALL
                descriptors, threads = call(task, client)

                same = [call(task, client) for _ in range(30)]
                print(max(same)[0] - descriptors <= 2, {count for _, count in same} == {threads})

                fresh = [call(task, rollcall.Client()) for _ in range(60)]
                print(max(fresh)[0] - descriptors <= 20, {count for _, count in fresh} == {threads})

                print([call(closing_task, rollcall.Client() if n else client) for n in (1, 0, 0)])
            print(client.alive(), client.request("GET", "/v1/incidents")["incidents"])
"""


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize(
    ("pool", "call"),
    [
        ("context.Pool(1, register, [rollcall.Client()])", "pool.apply(function, [client])"),
        (
            "concurrent.futures.ProcessPoolExecutor(1, context, register, [rollcall.Client()])",
            "pool.submit(function, client).result()",
        ),
    ],
    ids=["pool", "executor"],
)
def test_tasks_of_a_pool_leak_nothing(run_program, pool, call, method):
    source = POOLS.replace("POOL", pool).replace("CALL", call)
    assert run_program(source, method) == ["True True", "True True", "[1, 1, 1]", "[] []"]


def test_copies_of_a_client_share_connections(proxy, proxied):
    for _ in range(5):
        pickle.loads(pickle.dumps(proxied)).alive()
    assert len({exchange.client_address for exchange in proxy.seen}) == 1
    pickle.loads(pickle.dumps(proxied)).close()


@pytest.mark.parametrize("source", ["ROLLCALL_TOKEN", "ROLLCALL_TOKEN_FILE"])
def test_plain_pickle_leaves_the_token_to_the_receiver(secured, tmp_path, monkeypatch, source):
    token = secured.tokens["new"]
    (tmp_path / "token").write_text(token)
    monkeypatch.setenv(source, token if source == "ROLLCALL_TOKEN" else str(tmp_path / "token"))

    data = pickle.dumps(rollcall.Client(secured.address))
    assert token[15:40].encode() not in data
    assert python(f"import pickle; print(pickle.loads({data!r}).alive())") == ["[]"]

    monkeypatch.delenv(source)
    (tmp_path / "token").unlink()
    with pytest.raises((ValueError, OSError), match="token"):
        pickle.loads(data)


def test_plain_pickle_refuses_a_token_that_is_given_as_text(secured):
    client = rollcall.Client(secured.address, token=secured.tokens["new"])
    with pytest.raises(TypeError, match="use token_file or ROLLCALL_TOKEN"):
        pickle.dumps(client)

    with copy.deepcopy(client) as duplicate:
        assert duplicate.alive() == []
    with client:
        assert client.alive() == []


def test_ssl_context_is_refused_with_what_to_use():
    with pytest.raises(TypeError, match="use cacert"):
        pickle.dumps(rollcall.Client(ssl_context=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)))


def test_what_cannot_travel_says_what_to_do(client):
    client.send("a", 1)
    with client.register("a") as lease, client.lock("b") as lock:
        messages = lease.messages()
        for thing, advice in (
            (lease, "call register"),
            (lock, "or lock"),
            (client.view(), "call view"),
            (client.watch(), "pass the event"),
            (messages, "message's body"),
            (next(messages), "message's body"),
        ):
            with pytest.raises(TypeError, match=f"another process: .*{advice}"):
                pickle.dumps(thing)

        instances = eventually(client.alive)
        assert pickle.loads(pickle.dumps(instances)) == instances
