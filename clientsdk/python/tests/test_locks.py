import contextlib
import gc
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import TIMEOUT, Exchange, eventually

from rollcall import LockedError, LockLostError, RollcallError, UnavailableError, _contender
from rollcall._engine import engine


def test_threads_take_turns_with_growing_epochs(client):
    turns = []

    def work(_):
        with client.lock("a") as lock:
            turns.append(lock.epoch)
            assert [holder.id for holder in client.holders("a")] == [lock.id]
            turns.append(lock.epoch)
        assert not lock.held

    with ThreadPoolExecutor(5) as pool:
        list(pool.map(work, range(15)))
    assert turns == sorted(turns) and len(set(turns)) == 15


@pytest.mark.parametrize("wait", [0, 0.001, 0.1])
def test_wait_runs_out_only_if_the_lock_is_taken(client, proxied, api, wait):
    with client.lock("a", wait=wait):
        with pytest.raises(LockedError):
            proxied.lock("a", wait=wait)
        eventually(lambda: api("locks/a")["waiting"] == 0)


def test_waiting_for_oneself_raises(client):
    with client.lock("a", limit=2), client.lock("a", limit=2) as lock:
        with pytest.raises(RuntimeError, match="itself"):
            client.lock("a", limit=2, wait=5)
        with pytest.raises(RuntimeError, match="one with block"), lock:
            pass


@pytest.mark.parametrize("options", [{"ttl": 0}, {"wait": -1}, {"limit": 0}, {"stop_margin": 60}, {"max_hold": 0}])
def test_bad_options_leave_nothing_behind(client, options):
    with pytest.raises(ValueError):
        client.lock("a", **options)
    eventually(lambda: not client.alive())


def test_held_follows_the_clock_while_the_engine_starves(client, skip_time):
    resume = threading.Event()
    with pytest.raises(LockLostError, match="no renewal"), client.lock("a", ttl=100) as lock:
        engine().loop.call_soon_threadsafe(resume.wait, TIMEOUT)
        skip_time(65)
        before = lock.held
        skip_time(10)
        after = lock.held
        resume.set()
        assert before and not after


def test_lost_lock_is_renewed_until_its_release_but_stays_lost(client, api, skip_time):
    with pytest.raises(LockLostError), client.lock("a", ttl=100) as lock:
        skip_time(80)
        eventually(lambda: api(f"leases/{lock.id}")["renewals"])
        assert not lock.held
    eventually(lambda: not client.holders("a"))


def test_block_does_not_begin_after_a_loss(client, skip_time):
    lock = client.lock("a", ttl=100)
    skip_time(80)
    with pytest.raises(LockLostError), lock:
        pytest.fail("the block has begun")
    eventually(lambda: not client.holders("a"))


def test_duplicate_is_no_renewal(proxy, proxied, api, skip_time):
    proxy.faults["heartbeat"] = lambda exchange: (exchange.forward(), exchange.relay())
    with pytest.raises(LockLostError), proxied.lock("a", ttl=40) as lock:
        skip_time(16)
        eventually(lambda: api(f"leases/{lock.id}")["seq"] > 1)
        assert lock._core.expires - engine().loop.time() <= 24
        skip_time(15)


def test_evicted_holder_stops_and_frees_its_slot(client, api, skip_time):
    with pytest.raises(LockLostError, match="evicted"), client.lock("a", ttl=100) as lock:
        api(f"leases/{lock.id}", "DELETE", "evict=true")
        skip_time(40)
        assert not lock.sleep(TIMEOUT)
    client.lock("a", wait=TIMEOUT).release()


def test_waiter_rejoins_after_expiry_but_not_after_eviction(client, proxy, proxied, api):
    proxy.faults["heartbeat"] = Exchange.drop
    with ThreadPoolExecutor() as pool, client.lock("a", ttl=100):
        waiting = pool.submit(proxied.lock, "a", ttl=0.5)
        events = client.watch(prefix="a:")
        next(event for event in events if event.type == "expired")
        proxy.faults.clear()
        while not waiting.done():
            if (event := events.get(0.05)) and event.type == "registered":
                api(f"leases/{event.id}", "DELETE", "evict=true")
        assert waiting.exception().code == "evicted" and not isinstance(waiting.exception(), LockLostError)


@pytest.mark.parametrize(
    "options",
    [{"health": lambda: False}, {"health": lambda: time.sleep(5)}, {"max_hold": 0.01}],
    ids=["failing check", "hung check", "max_hold"],
)
def test_lock_of_hung_work_expires(client, api, options):
    with pytest.raises(LockLostError), client.lock("a", ttl=0.5, **options) as lock:
        eventually(lambda: api(f"leases/{lock.id}")["state"] == "expired")


def test_recovery_after_the_loss_renews_nothing(client, api, skip_time):
    called, recovered = threading.Event(), threading.Event()
    lock = client.lock("a", ttl=100, health=lambda: called.set() or recovered.wait(TIMEOUT))
    skip_time(40)
    assert called.wait(TIMEOUT) and lock.held
    skip_time(40)
    recovered.set()
    eventually(lock._core.task.done)
    lock.release()
    record = eventually(lambda: api(f"leases/{lock.id}").get("certificate"))
    assert (lock.error.code, record["last_seq"], record["failed"]) == ("unhealthy", 0, True)


def test_short_failure_of_the_check_is_tolerated(client, api, skip_time):
    results = [True, False]
    with client.lock("a", ttl=100, health=results.pop) as lock:
        skip_time(40)
        eventually(lambda: api(f"leases/{lock.id}")["renewals"])
        assert not results


def test_release_waits_for_min_hold(client):
    began = time.monotonic()
    client.lock("a", min_hold=0.2).release()
    assert time.monotonic() - began >= 0.2


def test_close_stops_the_holder_but_leaves_the_release_to_it(client, api):
    with pytest.raises(LockLostError, match="closed"), client.lock("a", ttl=100) as lock:
        client.close()
        assert not lock.held and api("locks/a")["holders"]
    eventually(lambda: not api("locks/a")["holders"])


def test_generator_that_is_collected_on_the_engine_releases_its_lock(client):
    def rows():
        with client.lock("a"):
            yield

    garbage = [rows()]
    next(garbage[0])
    engine().loop.call_soon_threadsafe(garbage.clear)
    eventually(lambda: not client.holders("a"))


def test_min_hold_outlasts_a_failing_check(client, api, skip_time):
    called = threading.Event()
    with pytest.raises(KeyboardInterrupt), client.lock("a", min_hold=500, health=lambda: bool(called.set())) as lock:
        skip_time(40)
        assert called.wait(TIMEOUT)
        raise KeyboardInterrupt
    skip_time(2)
    eventually(lambda: api(f"leases/{lock.id}")["renewals"])


def test_repeated_checks_keep_no_frames(client, skip_time):
    lock = client.lock("a")
    skip_time(80)
    for _ in range(10):
        with pytest.raises(LockLostError) as raised:
            lock.check()
    assert len(raised.traceback) < 10


def test_starved_engine_opens_no_connection_per_lock(proxy, proxied, skip_time):
    locks, loop = [proxied.lock(f"a{n}", ttl=1000) for n in range(12)], engine().loop

    def starve():
        if locks:
            time.sleep(0.003)
            loop.call_soon(starve)

    loop.call_soon_threadsafe(starve)
    try:
        skip_time(400)
        eventually(lambda: all(lock._core.expires - loop.time() > 900 for lock in locks))
        with ThreadPoolExecutor(len(locks)) as pool:
            list(pool.map(lambda lock: lock.release(), locks))
    finally:
        locks.clear()
    assert len(set(proxy.seen)) < 10


@pytest.mark.parametrize("lost", [False, True])
def test_child_ends_with_its_lock(client, api, skip_time, caplog, lost):
    lock = client.lock("a", max_hold=60)
    child = client.register(service="leader", parent=lock)
    skip_time(40)
    eventually(lambda: api(f"leases/{child.id}")["renewals"])
    assert child.held and client.alive("leader")[0].raw["parent"]["id"] == lock.id
    skip_time(20) if lost else lock.release()
    eventually(lambda: not client.alive("leader"))
    assert not child.held and not child.sleep() and caplog.text.count("is lost") == lost


def test_unknown_lease_is_not_called_expired(proxy, proxied, skip_time):
    proxy.faults["heartbeat"] = lambda exchange: exchange.respond(404, {"code": "lease_not_found"})
    with pytest.raises(LockLostError, match="restore"), proxied.lock("a") as lock:
        skip_time(40)
        lock.sleep(TIMEOUT)


@pytest.mark.parametrize("options", [{"ttl": "10s"}, {"max_hold": "1h"}, {"ttl": 300_000}])
def test_errors_name_the_unit(client, options):
    with pytest.raises((TypeError, RollcallError), match="seconds"):
        client.lock("a", **options)


@pytest.mark.parametrize("how", ["call", "generator", "stack"])
def test_thread_may_wait_for_a_lock_that_it_has_handed_over(client, api, skip_time, caplog, how):
    def dependency():
        with client.lock("a", ttl=1000):
            yield

    def release():
        with stack:
            eventually(lambda: api("locks/a")["waiting"])
            skip_time(11)
            eventually(lambda: "waiting for itself" in caplog.text)

    stack = contextlib.ExitStack()
    if how == "call":
        stack.callback(client.lock("a").release)
    else:
        stack.enter_context(client.lock("a") if how == "stack" else contextlib.contextmanager(dependency)())
    with ThreadPoolExecutor() as pool:
        released = pool.submit(release)
        client.lock("a").release()
        released.result()


@pytest.mark.parametrize(
    ("name", "key"),
    [("orders/42 é", "orders_42_~deb1b46a6c732a97"), ("..", "..~5ec1f7e700f37c3d"), ("a" * 90, "a" * 90)],
)
def test_name_is_mapped_to_the_key_of_all_clients(client, api, name, key):
    with client.lock(name) as lock:
        assert lock.name == name and api(f"locks/{key}")["holders"]
        assert client.holders(name)[0].meta == ({} if name == key else {"lock_name": name})


def test_limits_of_a_name(client):
    client.lock("a" * 255).release()
    for name in "", "é" * 128, "a\n", "\x85", "\ud800":
        with pytest.raises(ValueError, match="255 bytes"):
            client.lock(name)


@pytest.mark.parametrize("report", [False, True])
def test_exception_is_a_death_only_if_reported(client, api, report):
    with pytest.raises(KeyError), client.lock("a", report_errors=report) as lock:
        raise KeyError
    assert eventually(lambda: api(f"leases/{lock.id}").get("certificate")).get("failed", False) == report


@pytest.mark.parametrize("report", [None, True])
def test_per_request_lock_is_marked_and_reports_only_if_asked(client, api, monkeypatch, report):
    monkeypatch.setattr(_contender, "host_name", lambda: "orders-api-eu-7d9f8c6b5d-x2x4z.example.com")
    monkeypatch.setattr(_contender, "_id_source", _contender._id_source.__wrapped__)  # without its cache
    with pytest.raises(KeyError), client.lock("k" * 90, per_request=True, report_errors=report) as lock:
        raise KeyError
    assert lock.id[90:-10] == ":req@pi-eu-7d9f8c6b5d-x2x4z-"
    assert eventually(lambda: api(f"leases/{lock.id}").get("certificate")).get("failed", False) == bool(report)


@pytest.mark.parametrize(("outage", "min_hold"), [(6, 0), (20, 60)])
def test_try_outlasts_a_restart(proxy, proxied, skip_time, outage, min_hold):
    proxy.once("PUT", lambda exchange: (skip_time(outage), exchange.drop()))
    with proxied.lock("a", wait=0, ttl=1000, min_hold=min_hold) as lock:
        assert lock.held
        skip_time(min_hold)


def test_try_gives_up_after_half_of_min_hold(proxy, proxied, skip_time):
    proxy.once("PUT", lambda exchange: (skip_time(3), exchange.drop()))
    with pytest.raises(UnavailableError):
        proxied.lock("a", wait=0, min_hold=4)


def test_lock_per_request_leaves_nothing_behind(client, proxy, proxied):
    contenders, tasks = weakref.WeakSet(), len(engine()._tasks)
    for order in range(50):
        with contextlib.suppress(LockedError), proxied.lock(f"orders/{order}", report_errors=False) as lock:
            contenders.add(lock._core)
            proxied.lock(lock.name, wait=0)
    del lock
    eventually(lambda: gc.collect() >= 0 and not contenders and len(engine()._tasks) <= tasks)
    assert not client.alive() and len(set(proxy.seen)) < 10


@pytest.mark.parametrize(
    ("problem", "advised"),
    [
        ({"detail": "other words", "subcode": "bound_to_ids"}, True),
        ({"detail": "not bound to the ids", "subcode": "missing_permission"}, False),
    ],
)
def test_advice_on_ids_follows_the_subcode(proxy, proxied, problem, advised):
    proxy.faults["PUT"] = lambda exchange: exchange.respond(403, {"code": "forbidden", **problem})
    with pytest.raises(RollcallError, match="forbidden") as raised:
        proxied.lock("c")
    assert ("--id 'c:*'" in str(raised.value)) == advised
