"""Registration in the background, and changes of meta."""

import socket

import pytest
from harness import TIMEOUT, Exchange, eventually

from rollcall import RollcallError, UnavailableError


@pytest.mark.parametrize("fault", [Exchange.drop, lambda exchange: exchange.respond(404, {})])
def test_lease_is_usable_before_the_cluster_is_back(client, proxy, proxied, fault):
    proxy.faults[""] = fault
    with proxied.start("a", service="web") as lease, proxied.start("b", parent=lease) as child:
        lease.update(meta={"v": "2"})
        lease.drain()
        messages = lease.messages()
        eventually(lambda: len(proxy.requests) > 1)
        assert (lease.held, lease.epoch, lease.error, messages.get(0.01)) == (False, 0, None, None)
        proxy.faults.clear()
        eventually(lambda: child.held and client.alive("web", state="draining", meta={"v": "2"}))
        client.send("a", 1)
        assert messages.get(TIMEOUT).body == 1
    eventually(lambda: not client.alive())


def test_refusal_is_logged_and_does_not_stop_the_program(client, caplog):
    client.register("a")
    lease = client.start("a", exclusive=True)
    assert not lease.sleep(TIMEOUT)
    with lease:
        assert lease.error.code == "id_taken"
    eventually(lambda: "id_taken" in caplog.text)
    with pytest.raises(TypeError, match="never waits"):
        client.start(wait=1)


def test_accepted_meta_survives_an_expiry(client, proxy, proxied, skip_time):
    lease = proxied.register("a", meta={"old": "1"})
    epoch = lease.epoch
    lease.update(meta={"v": "2"})
    assert client.alive()[0].meta == {"v": "2", "rollcall_host": socket.gethostname()}
    with pytest.raises(RollcallError):
        lease.update(meta={"v": "x" * 20_000})
    proxy.faults["PATCH"] = Exchange.drop
    proxy.once("heartbeat", lambda exchange: exchange.respond(404, {"code": "lease_not_found"}))
    skip_time(40)
    eventually(lambda: lease.epoch > epoch)
    assert client.alive()[0].meta == {"v": "2", "rollcall_host": socket.gethostname()}


def test_update_in_an_outage_is_sent_later(client, proxy, proxied, skip_time):
    lease = proxied.register("a")
    proxy.faults["PATCH"] = lambda exchange: (skip_time(11), exchange.drop())
    with pytest.raises(UnavailableError):
        lease.update(meta={"v": "2"})
    proxy.faults.clear()
    skip_time(40)
    eventually(lambda: client.alive(meta={"v": "2"}))


def test_pending_update_outlasts_the_404_of_a_proxy(client, proxy, proxied, skip_time, caplog):
    proxy.faults = {"PUT": Exchange.drop, "PATCH": lambda exchange: exchange.respond(404, {})}
    proxied.start("a").update(meta={"v": "2"})
    del proxy.faults["PUT"]
    eventually(lambda: "is not updated" in caplog.text)
    proxy.faults.clear()
    skip_time(40)
    eventually(lambda: client.alive(meta={"v": "2"}))


def test_slow_update_is_not_overtaken(proxy, proxied, skip_time):
    lease = proxied.register("a")
    proxy.once("PATCH", lambda exchange: (skip_time(1), proxied.alive(), proxied.alive(), exchange.relay()))
    lease.update(meta={"v": "2"})
    assert sum("PATCH" in line for line, _ in proxy.requests) == 1
