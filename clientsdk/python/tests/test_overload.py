"""More calls than a process can serve."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import TIMEOUT, Proxy, eventually

import rollcall
from rollcall import _cluster, _contender, _intake, _keeper, _lanes
from rollcall._engine import Submission, engine, run

TTL = 30_000
Skip = Callable[[float], None]


def methods(proxy: Proxy) -> list[str]:
    return [line.split()[0] for line, _ in proxy.requests]


def stall_engine() -> threading.Event:
    """Keep the engine busy until the event is set."""
    stalled, resume = threading.Event(), threading.Event()
    engine().call_soon(lambda: (stalled.set(), resume.wait(TIMEOUT)))
    assert stalled.wait(TIMEOUT)
    return resume


def test_lock_call_looks_at_no_other_lock(client: rollcall.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    class Untouchable:
        worker = property(lambda _: pytest.fail("the call has looked at another lock"))

    with client.lock("other", ttl=TTL) as other:
        monkeypatch.setattr(other._core, "caller", Untouchable())
        client.lock("a").release()
    eventually(lambda: not {"a", "other"} & set(_contender._holders))


def test_queued_locks_cost_nothing_and_sent_ones_are_served(
    proxy: Proxy, skip_time: Skip, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_lanes, "MAX_ACTIVE", 1)
    monkeypatch.setattr(_intake, "MAX_QUEUED", 1)
    monkeypatch.setattr(_cluster, "TRY_TIMEOUT", TTL)
    monkeypatch.setattr(_keeper, "LAST_RESPONSE_WAIT", 500)
    monkeypatch.setattr(_lanes.Slot, "awaits_client", lambda _: True)  # no hedges
    responses = threading.Semaphore(0)
    proxy.faults["PUT"] = lambda exchange: (responses.acquire(timeout=TIMEOUT), exchange.relay())

    with ThreadPoolExecutor(20) as pool, rollcall.Client(proxy.address, timeout=TTL) as client:
        calls = [pool.submit(client.lock, f"order/{n}", ttl=TTL, wait=1000) for n in range(20)]
        eventually(lambda: methods(proxy) == ["PUT"] and len(_intake.intake_of(client._core)._waiting) == 18)
        assert len(client._core.endpoints[0].lanes.lanes[_lanes.Kind.CALL].queue) == 1

        skip_time(900)
        responses.release(2)
        eventually(lambda: methods(proxy) == ["PUT"] * 3 and len(_intake.intake_of(client._core)._waiting) == 16)
        skip_time(200)
        eventually(lambda: sum(call.done() for call in calls) == 18)
        responses.release(2)

        errors = [error for call in calls if (error := call.exception(TIMEOUT))]
        assert len(errors) == 16 and methods(proxy) == ["PUT"] * 4
        for error in errors:
            assert isinstance(error, rollcall.UnavailableError) and error.code == "unreachable"
            assert all(part in str(error) for part in ("lock order/", "1000 s", "the client's other requests"))
        for call in calls:
            if not call.exception():
                call.result().release()


def test_time_before_the_engine_starts_a_call_counts(proxy: Proxy, skip_time: Skip) -> None:
    with ThreadPoolExecutor() as pool, rollcall.Client(proxy.address, timeout=1000) as client:
        resume = stall_engine()
        calls = [pool.submit(client.lock, "a", wait=1000), pool.submit(client.send, "a", 1)]
        eventually(lambda: len(engine()._starts) == 2)
        skip_time(1001)
        resume.set()

        assert all("other requests" in str(call.exception(TIMEOUT)) for call in calls)
    assert not proxy.requests


def test_release_passes_the_calls_that_wait_for_the_engine(client: rollcall.Client) -> None:
    async def note() -> None:
        seen.append(lock.held)

    seen, lock = [], client.lock("a", ttl=TTL)
    with ThreadPoolExecutor() as pool:
        resume = stall_engine()
        for _ in range(50):
            Submission(note()).start()
        pool.submit(lock.release)
        eventually(lambda: len(engine()._starts) + len(engine()._urgent_starts) == 51)
        resume.set()
    run(asyncio.sleep(0))
    assert seen == [False] * 50
