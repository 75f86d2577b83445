import asyncio
import json
import threading
import time

import pytest
from harness import TIMEOUT, Exchange, eventually, python

import rollcall

ONCE = {"schedule": "@yearly", "once": True}


@pytest.fixture
def fast(monkeypatch):
    monkeypatch.setattr(rollcall._runs, "HEARTBEAT_EVERY", 0.05)


def reports(proxy):
    return [json.loads(body) for body in proxy.bodies if body]


def heartbeats(proxy):
    return [report for report in reports(proxy) if report.keys() & {"alive", "heartbeat"} and "start" not in report]


def await_no_heartbeat_task():
    tasks = rollcall._engine.engine()._tasks
    eventually(lambda: not any("send_heartbeats" in repr(task) for task in tasks.copy()))


def fail(job, error=ZeroDivisionError):
    with pytest.raises(error), job:
        raise error


@pytest.mark.parametrize("options", [{}, ONCE])
@pytest.mark.parametrize(("heartbeat", "member"), [(False, "alive"), (True, "heartbeat")])
def test_start_is_the_first_heartbeat(proxy, proxied, api, monkeypatch, options, heartbeat, member):
    monkeypatch.setattr(rollcall._runs, "HEARTBEAT_EVERY", 1000)
    with proxied.job("a", heartbeat=heartbeat, **options):
        assert api("jobs/a")["state"] == "running"
    await_no_heartbeat_task()

    start, end = reports(proxy)[0], reports(proxy)[-1]
    assert start.keys() & {"start", "alive", "heartbeat"} == {"start", member} and not heartbeats(proxy)
    assert start["fired_at"] == end["fired_at"]
    assert [(run["id"], run["result"]) for run in api("jobs/a")["runs"]] == [(start["id"], "ok")]


def test_frozen_cluster_does_not_delay_the_work(proxy, api, monkeypatch):
    monkeypatch.setattr(rollcall._runs, "START_WAIT", 0.05)
    monkeypatch.setattr(rollcall._runs, "HEARTBEAT_EVERY", 1000)
    proxy.faults[""] = Exchange.hang

    with rollcall.Client(proxy.address, timeout=1000) as client, client.job("a"):
        proxy.faults.clear()
        eventually(lambda: api("jobs/a").get("state") == "running")
    assert [run["result"] for run in api("jobs/a")["runs"]] == ["ok"]


def test_function_keeps_its_result_without_the_cluster(proxy):
    proxy.faults[""] = Exchange.drop
    with rollcall.Client(proxy.address, timeout=0.02) as client:
        assert client.job("a")(lambda: 42)() == 42
        fail(client.job("a"))


def test_heartbeats_continue_while_the_event_loop_is_blocked(proxy, proxied, fast, caplog):
    @proxied.job("a")
    async def work():
        eventually(lambda: len(heartbeats(proxy)) >= 3)

    asyncio.run(work())
    await_no_heartbeat_task()
    assert heartbeats(proxy)[2]["duration_ms"] >= 99 and "without heartbeats" not in caplog.text


def test_heartbeats_outlast_an_outage_and_start_the_run(proxy, api, fast, caplog):
    proxy.faults[""] = Exchange.drop
    with rollcall.Client(proxy.address, timeout=0.02) as client, client.job("a", heartbeat=True):
        eventually(lambda: "heartbeat of a job is not recorded" in caplog.text)
        proxy.faults.clear()
        eventually(lambda: api("jobs/a").get("state") == "running")
    assert [run["result"] for run in api("jobs/a")["runs"]] == ["ok"]


def test_result_outlasts_the_timeout(proxy, api):
    with rollcall.Client(proxy.address, timeout=0.02) as client, client.job("a", heartbeat=True):
        proxy.faults[""] = Exchange.drop
        threading.Timer(0.3, proxy.faults.clear).start()
    assert api("jobs/a")["state"] == "ok"


@pytest.mark.parametrize("error", [KeyboardInterrupt, asyncio.CancelledError, BaseException])
def test_interrupted_run_does_not_wait_for_the_cluster(proxy, error, caplog):
    proxy.faults[""] = Exchange.drop
    with rollcall.Client(proxy.address, timeout=0.02) as client:
        began = time.monotonic()
        fail(client.job("a", heartbeat=True), error)
        assert time.monotonic() - began < TIMEOUT
        await_no_heartbeat_task()
    assert "the end of job a is not recorded" in caplog.text


def test_close_ends_heartbeats_and_the_wait_for_a_result(proxy, proxied, api, caplog):
    with proxied.job("a", heartbeat=True):
        with proxied.job("b", heartbeat=True):
            proxy.faults[""] = Exchange.drop
            threading.Timer(0.1, proxied.close).start()
        await_no_heartbeat_task()
        proxy.faults.clear()

    assert "the end of job b is not recorded: the client is closed" in caplog.text
    assert api("jobs/a")["state"] == "ok"


def test_forked_child_sends_no_heartbeat_and_no_result(proxy, monkeypatch, api):
    monkeypatch.setenv("ROLLCALL_ADDR", proxy.address)
    python("""
        import socket, time
        rollcall._runs.HEARTBEAT_EVERY = 0.05
        rollcall._runs.log.disabled = True
        with client.job("a", heartbeat=True):
            if os.fork() == 0:
                socket.gethostname = lambda: "child"
                client.alive()
                time.sleep(0.2)
                sys.exit()
            assert os.wait()[1] == 0
    """)
    assert heartbeats(proxy) and not any(b"child" in body for body in proxy.bodies)


def test_invalid_option_ends_the_heartbeats_after_an_outage(proxy, fast, caplog):
    proxy.faults[""] = Exchange.drop
    with rollcall.Client(proxy.address, timeout=0.02) as client, client.job("a", schedule="x"):
        eventually(lambda: heartbeats(proxy))
        proxy.faults.clear()
        await_no_heartbeat_task()
    assert caplog.text.count("without heartbeats") == 1


def test_invalid_option_hides_no_failure_after_an_outage(proxy, proxied, api, monkeypatch):
    monkeypatch.setattr(rollcall._runs, "START_WAIT", 0.05)
    proxy.faults[""] = Exchange.drop
    with pytest.raises(rollcall.Failure), proxied.job("a", schedule="x", service="cron"):
        proxy.faults.clear()
        raise rollcall.Failure("disk full")

    assert api("leases/a")["certificate"]["reason"] == "disk full"


def test_no_success_clears_a_stuck_run(proxied, client, api, fast):
    with proxied.job("a", max_duration=1):
        with client.job("a"):
            pass
        eventually(lambda: api("jobs/a")["state"] == "hung")
        client.ping("a")
        assert api("jobs/a")["state"] == "hung"
    assert api("jobs/a")["state"] == "ok"


def test_failed_run_is_repeated_only_with_retry_failed(client, api):
    fail(client.job("a", **ONCE))
    with pytest.raises(rollcall.LockedError, match=r"has failed.*retry_failed"), client.job("a", **ONCE):
        pass
    with client.job("a", retry_failed=True, **ONCE):
        pass
    assert [run["result"] for run in api("jobs/a")["runs"]] == ["ok", "failed"]
    with pytest.raises(ValueError, match="once"):
        client.job("a", retry_failed=True)


def test_stopped_run_is_repeated_only_with_retry_failed(client, api):
    fail(client.job("a", **ONCE), KeyboardInterrupt)
    with pytest.raises(rollcall.LockedError, match=r"was stopped.*retry_failed"), client.job("a", **ONCE):
        pass
    with client.job("a", retry_failed=True, **ONCE):
        pass
    assert [run["result"] for run in api("jobs/a")["runs"]] == ["ok", "stopped"]


def test_hung_run_is_not_repeated(client, api):
    job = client.job("a", max_duration=1, retry_failed=True, **ONCE)(lambda work: work())

    def hang():
        eventually(lambda: api("jobs/a")["state"] == "hung")
        with pytest.raises(rollcall.LockedError, match=r"is hung.*retry_failed"):
            job(pytest.fail)

    job(hang)


def test_failure_awaits_its_retry(client, api):
    fail(client.job("a", ttl=600, await_retry=True))
    client.ping("b", ttl=600, failed="disk full", await_retry=True)
    for job in api("jobs/a"), api("jobs/b"):
        assert job["retry_until"] and job["state"] != "failed"


def test_tags_are_set_kept_and_cleared(client, api):
    for tags, stored in (["x", "y"], ["x", "y"]), ("db", ["db"]), (None, ["db"]), ([], None):
        with client.job("a", tags=tags):
            assert api("jobs/a").get("tags") == stored
