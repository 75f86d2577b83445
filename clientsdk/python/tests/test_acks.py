"""Acks and nacks in the background."""

import asyncio
import json
import subprocess
import sys
import threading
import time

import pytest
from harness import PACKAGE, TIMEOUT, Exchange, eventually, python

import rollcall


def settlements(proxy):
    """Return the verb and the ids of each distinct ack or nack."""
    exchanges = zip(proxy.requests, proxy.bodies, strict=False)
    sent = [(line, json.loads(body)) for (line, _), body in exchanges if "ack?" in line]
    return list(dict.fromkeys(("nack" if "/nack" in line else "ack", *body["ids"]) for line, body in sent))


def test_blocking_ack_raises_in_an_outage(client, proxy):
    client.send("a", 1)
    with rollcall.Client(proxy.address) as proxied:
        message = next(proxied.register("a").messages(background_acks=False))
        proxy.faults["/ack"], proxied._core.timeout = Exchange.drop, 0.1
        with pytest.raises(rollcall.UnavailableError):
            message.ack()


def test_acks_are_batched_in_order_with_nacks(client, proxy, proxied, api):
    ids, gate = [client.send("a", body) for body in range(6)], threading.Event()
    proxy.faults["/ack"] = lambda exchange: (gate.wait(TIMEOUT), exchange.relay())
    messages = proxied.register("a").messages()
    got = [next(messages) for _ in ids]

    got[0].ack()
    eventually(lambda: settlements(proxy))
    got[1].ack(), got[2].ack(), got[3].nack("jammed"), got[4].ack(), got[5].ack()
    gate.set()

    again = next(messages)
    assert (again.body, again.raw["reason"]) == (3, "jammed")
    eventually(lambda: api("mailboxes/a")["pending"] == 1)
    assert settlements(proxy) == [("ack", ids[0]), ("ack", *ids[1:3]), ("nack", ids[3]), ("ack", *ids[4:])]


@pytest.mark.parametrize("fault", [Exchange.drop, lambda exchange: exchange.respond(404, {})])
def test_ack_outlasts_the_lease(client, proxy, proxied, api, fault):
    for body in ("open", "close"):
        client.send("ann", body, kind="owner", strict=True)
    messages = proxied.start("a", owner="ann", ttl=1).messages()
    message = messages.get(TIMEOUT)

    proxy.faults[""] = fault
    message.ack()
    eventually(lambda: api("leases/a")["state"] == "expired")
    assert messages.get(0.1) is None
    proxy.faults.clear()

    assert messages.get(TIMEOUT).body == "close"


def test_copy_that_arrives_after_its_ack_is_acked_again(client, proxy, proxied, api):
    client.send("ann", "open", kind="owner", strict=True)
    client.send("ann", "close", kind="owner")
    lease = proxied.register("a", owner="ann", ttl=1)
    messages = lease.messages()
    message = next(messages)

    proxy.faults["/ack"] = lambda exchange: exchange.respond(200, {"pending": 0})
    message.ack()
    proxy.faults["heartbeat"] = Exchange.drop
    epoch = lease.epoch
    eventually(lambda: api("leases/a")["state"] == "expired" and not lease._core.settler.queue)
    proxy.faults.clear()

    assert messages.get(TIMEOUT).body == "close" and lease.epoch > epoch


def test_unsettled_message_is_not_handed_out_again(client, proxy, proxied):
    client.send("a", 1), client.send("a", 2)
    lease = proxied.register("a")
    proxy.faults["/ack"] = Exchange.drop
    next(lease.messages()).ack()

    messages = lease.messages()
    assert messages.get(0.1) is None
    proxy.faults.clear()
    assert messages.get(TIMEOUT).body == 2


def test_reading_pauses_while_the_queue_is_full(client, proxy, proxied, monkeypatch):
    monkeypatch.setattr(rollcall._settler, "MAX_BATCH", 1)
    client.send("a", 1)
    messages = proxied.register("a").messages()
    proxy.faults["/ack"] = Exchange.drop
    next(messages).ack()

    client.send("a", 2)
    assert messages.get(0.2) is None
    proxy.faults.clear()
    assert messages.get(TIMEOUT).body == 2


def test_leave_does_not_wait_for_a_hung_ack(client, proxy, proxied, api):
    client.send("ann", 1, kind="owner"), client.send("ann", 2, kind="owner")
    proxy.once("/ack", Exchange.hang)
    with proxied.register("a", owner="ann") as lease:
        messages = lease.messages()
        next(messages).ack()
        eventually(lambda: not proxy.faults)
        next(messages).ack()

    eventually(lambda: api("leases/a")["state"] == "left")
    assert api("owners/ann/messages")["messages"] == []


READER = """
import time
lease = client.register("a", owner="ann", ttl=100)
for message in lease.messages():
    message.ack()
    if message.body == 2:
        break
"""
TERMINATE = "os.kill(os.getpid(), signal.SIGTERM)\ntime.sleep(100)"
ENDINGS = {
    "exit": ("", 0),
    "exception": ("raise ValueError", 1),
    "block": ("with lease: pass\nos._exit(0)", 0),
    "close": ("client.close()\nos._exit(0)", 0),
    "handler of SIGTERM": (f"signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))\n{TERMINATE}", 7),
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_end_of_the_program_waits_for_the_acks(client, proxy, api, monkeypatch, ending):
    outage_ends = []

    def longer_than_a_release_waits(exchange):
        outage_ends.append(time.monotonic() + 0.5)
        (Exchange.drop if time.monotonic() < outage_ends[0] else Exchange.relay)(exchange)

    for body in range(3):
        client.send("ann", body, kind="owner")
    monkeypatch.setenv("ROLLCALL_ADDR", proxy.address)
    proxy.faults["/ack"] = longer_than_a_release_waits

    source, status = ENDINGS[ending]
    quiet = "import logging\nlogging.disable()\nrollcall._keeper.LEAVE_WAIT = 0.1\n"
    python(quiet + READER + source, status)
    assert api("owners/ann/messages")["messages"] == []


def test_acks_outlast_an_outage_after_the_leave(client, proxy, proxied, api, skip_time, monkeypatch):
    monkeypatch.setattr(rollcall._keeper, "LEAVE_WAIT", 0.01)
    client.send("ann", 1, kind="owner")
    with proxied.register("a", owner="ann") as lease:
        message = next(lease.messages())
        proxy.faults[""], proxied._core.timeout = Exchange.drop, 0.01
        message.ack()

    skip_time(60)
    tries = len(proxy.requests)
    eventually(lambda: len(proxy.requests) > tries + 3)
    proxy.faults.clear()

    eventually(lambda: api("leases/a")["state"] == "left")
    assert api("owners/ann/messages")["messages"] == []


def test_refused_ack_does_not_prevent_the_release(client, proxy, proxied, api, caplog):
    client.send("a", 1)
    proxy.faults["/ack"] = lambda exchange: exchange.respond(403, {"code": "forbidden"})
    with proxied.register("a") as lease:
        next(lease.messages()).ack()

    eventually(lambda: api("leases/a")["state"] == "left")
    assert "are not settled, and may come again" in caplog.text


def test_ack_finds_out_that_the_lease_is_lost(client, api, caplog):
    client.send("a", 1)
    lease = client.register("a", ttl=1000)
    message = next(lease.messages())
    api("leases/a", "DELETE", "evict=true")
    message.ack()
    eventually(lambda: "are not settled, and may come again" in caplog.text)
    assert lease.error.code == "evicted"

    with pytest.raises(rollcall.LeaseLostError):
        message.ack()
    assert api("mailboxes/a")["pending"] == 1


def test_asyncio(client, proxy, api):
    async def main():
        async with rollcall.aio.Client(proxy.address) as proxied, proxied.start("a") as lease:
            proxy.faults["/ack"] = Exchange.drop
            await (await anext(lease.messages())).ack()
            proxy.faults.clear()

    client.send("a", 1)
    asyncio.run(main())
    eventually(lambda: api("mailboxes/a")["pending"] == 0)


def test_program_of_the_devices_guide_survives_outages(client, proxy, api, monkeypatch):
    guide = (PACKAGE.parents[1] / "docs/guides/devices.md").read_text()
    program = guide.split("```python\n")[1].split("```")[0].replace("ttl=300", "ttl=1")
    valve = "def move_valve(body):\n    print(body, flush=True)\n    if input() == 'stuck':\n        raise OSError\n"
    for body in ("open", "close"):
        client.send("valve-7", body, kind="owner", strict=True)
    monkeypatch.setenv("ROLLCALL_ADDR", proxy.address)
    proxy.faults[""] = lambda exchange: exchange.respond(404, {})  # a load balancer without nodes

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    with subprocess.Popen([sys.executable, "-c", valve + program], **pipes) as device:
        try:
            eventually(lambda: len(proxy.requests) > 1)
            for outcome in ("stuck", "moved"):
                proxy.faults.clear()
                assert device.stdout.readline() == "open\n"
                proxy.faults[""] = Exchange.drop
                print(outcome, file=device.stdin)
                eventually(lambda: api("leases/valve-7")["state"] == "expired")
            proxy.faults.clear()
            assert device.stdout.readline() == "close\n"
        finally:
            device.kill()
