import pytest
from harness import Exchange, eventually, python


@pytest.mark.parametrize("tls", [False, True])
def test_forked_child_holds_nothing_and_disturbs_nothing(secured, monkeypatch, tls):
    if tls:
        monkeypatch.setenv("ROLLCALL_ADDR", secured.address)
        monkeypatch.setenv("ROLLCALL_TOKEN", secured.tokens["new"])
    assert python("""
        import gc
        with client, client.register("parent") as lease, client.lock("a") as lock:
            messages, events = lease.messages(), client.watch()
            next(events)
            while not (pool := client._core.endpoints[0].idle):
                client.alive()
            idle = pool.pop()[0]
            events.get(0.01), messages.get(0.01)
            if os.fork() == 0:
                assert idle.sock.fileno() == -1
                gc.collect()
                print(lease.held, lock.held, lock.sleep(), list(messages))
                lock.release()
                client.register("child")
                client.send("parent", next(events).id)
                sys.exit()
            print(os.wait()[1], next(messages).body, {lock.id, lease.id} <= {i.id for i in client.alive()})
            rollcall._engine.run(idle.exchange(b"GET /healthz HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n"))
    """) == ["False False False []", "0 child True"]


def test_workers_of_a_pool_take_turns():
    assert python("""
        import multiprocessing
        def work(_):
            with client.lock("a") as lock:
                return lock.epoch
        with client.lock("a"):
            pool = multiprocessing.get_context("fork").Pool(3)
        with pool:
            print(len(set(pool.map(work, range(9)))))
    """) == ["9"]


def test_ctrl_c_leaves_the_queue(client):
    with client.lock("a"):
        assert python("""
            signal.signal(signal.SIGINT, signal.default_int_handler)
            events = client.watch()
            next(events)
            threading.Thread(target=lambda: (next(events), os.kill(os.getpid(), signal.SIGINT))).start()
            try:
                client.lock("a")
            except KeyboardInterrupt:
                print(next(events).type)
        """) == ["left"]


def test_ctrl_c_that_does_not_wake_the_main_thread_leaves_the_queue(client):
    """A signal for another thread has the same effect as one that comes just before the main thread blocks."""
    with client.lock("a"):
        assert python("""
            signal.signal(signal.SIGINT, signal.default_int_handler)
            events = client.watch()
            next(events)
            threading.Thread(target=lambda: (next(events), signal.raise_signal(signal.SIGINT))).start()
            try:
                client.lock("a")
            except KeyboardInterrupt:
                print(next(events).type)
        """) == ["left"]


@pytest.mark.parametrize("queued", [False, True])
@pytest.mark.parametrize(
    "call",
    [
        "client.lock('a')",
        "client.request('GET', '/v1/watch', query=poll)",
        "asyncio.new_event_loop().run_until_complete(rollcall.aio.Client().request('GET', '/v1/watch', query=poll))",
        "client.job('j', ttl=100).__enter__()",
    ],
    ids=["lock", "request", "aio", "job"],
)
def test_ctrl_c_while_a_call_is_handed_over_cancels_it(client, call, queued):
    with client.lock("a"):
        assert python(f"""
            import asyncio, time
            poll = dict(prefix="none", after=client.request("GET", "/v1/watch")["next"], wait_ms=60_000)
            engine = rollcall._engine.engine()
            def interrupted(*args, **kwargs):
                del engine.loop.call_soon_threadsafe
                if {queued}:
                    engine.loop.call_soon_threadsafe(*args, **kwargs)
                raise KeyboardInterrupt
            engine.loop.call_soon_threadsafe = interrupted
            try:
                {call}
            except KeyboardInterrupt:
                client.alive()
                while engine._tasks:
                    time.sleep(0.01)
                print(sum(lease.id != "j" for lease in client.alive()), len(rollcall._runs._unfinished))
        """) == ["1 0"]


def test_exit_leaves_leases_but_releases_no_lock(api):
    python("client.register('a'); client.lock('b', ttl=100); 1 / 0", status=1)
    assert "ZeroDivisionError" in eventually(lambda: api("leases/a").get("certificate"))["reason"]
    assert api("locks/b")["holders"]


def test_exit_does_not_wait_for_a_frozen_node(proxy, monkeypatch):
    monkeypatch.setenv("ROLLCALL_ADDR", proxy.address)
    proxy.faults["DELETE"] = Exchange.hang
    python("""
        rollcall._keeper.LEAVE_WAIT = 0.1
        rollcall._keeper.log.disabled = True
        def suspended():
            with client, client.lock("a"), client.register(ttl=1000):
                yield
        next(generator := suspended())
    """)


def test_gevent_is_refused_also_if_it_patches_late():
    lines = python("""
        import logging, socket, time
        logging.basicConfig(stream=sys.stdout)
        lease = client.register(ttl=0.5)
        socket.socket.__module__ = "gevent._socket3"
        while len(rollcall._engine.engine()._tasks) > 0:
            time.sleep(0.01)
        try:
            client.alive()
        except RuntimeError as error:
            print(error)
    """)
    assert sum("does not support gevent" in line for line in lines) == 2


def test_request_rarely_gives_up_the_gil():
    (polls,) = python("""
        import selectors
        real, calls = selectors.PollSelector.select, []
        selectors.PollSelector.select = lambda self, timeout: calls.append(timeout) or real(self, timeout)
        for _ in range(20):
            client.alive()
        print(calls.count(0))
    """)
    assert int(polls) < 40


def test_exit_warns_of_an_unreleased_lock():
    (line,) = python("import logging; logging.basicConfig(stream=sys.stdout); client.lock('a')")
    assert "lock a was never released" in line and "100 s" in line


def test_fork_waits_for_a_dns_lookup(node, monkeypatch):
    monkeypatch.setenv("ROLLCALL_ADDR", node.replace("127.0.0.1", "localhost"))
    assert python("""
        import socket, time
        print("encodings.idna" in sys.modules)
        rollcall._endpoint.FORK_WAIT = 30
        resolve, in_libc, began = socket.getaddrinfo, threading.Lock(), threading.Event()
        def slow(*args, **kwargs):
            with in_libc:
                began.set()
                time.sleep(0.2)
                return resolve(*args, **kwargs)
        socket.getaddrinfo = slow
        view = client.view()
        began.wait()
        if os.fork() == 0:
            os._exit(in_libc.locked())
        print(os.wait()[1])
    """) == ["True", "0"]


def test_forked_child_continues_the_epoch_of_its_parent():
    """Or the cluster would report a parent that has become a daemon as killed."""
    assert python("""
        epoch = client.register("daemon").epoch
        if os.fork() == 0:
            attempt, bodies = client._core.attempt, []
            client._core.attempt = lambda request, *args: bodies.append(request.body) or attempt(request, *args)
            client.register("daemon"), client.register("other")
            print(bodies[0]["continues"] == epoch, "continues" in bodies[1])
            os._exit(0)
        os.wait()
    """) == ["True False"]
