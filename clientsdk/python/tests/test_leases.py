import threading

import pytest
from harness import TIMEOUT, Exchange, eventually

import rollcall


def test_odd_names_survive(client):
    id, owner = "a#b+c|='@~:", "Zoë +/?&%,"
    with client.register(id, service="web", address="0.0.0.0:81", owner=owner, tags="eu", meta={"k": "a&b c+"}):
        (found,) = client.alive("web", owner=owner, tags=["eu"], meta={"k": "a&b c+"}, prefix="a#b+")
        assert (found.id, found.address, found.port) == (id, "127.0.0.1", 81)
        assert client.online([owner, "bob"]) == {owner}


@pytest.mark.parametrize("id", ["", "..", "a/heartbeat", "a\r\nX: y", "a?evict=true", "\udc80"])
def test_invalid_ids_are_refused(client, id):
    with pytest.raises((ValueError, rollcall.RollcallError)):
        client.register(id)
    assert not client.alive()


@pytest.mark.parametrize(
    ("raised", "failed"),
    [
        (rollcall.Failure("\n\udc80" + "é" * 300), True),
        (SystemExit(3), True),
        (SystemExit(), None),
        (KeyboardInterrupt(), None),
    ],
)
def test_exception_ends_the_lease(client, api, raised, failed):
    with pytest.raises(type(raised)), client.register("a"):
        raise raised
    assert eventually(lambda: api("leases/a").get("certificate")).get("failed") == failed


def test_expired_lease_returns_drained_and_settles_its_mail(proxy, proxied, api):
    lease = proxied.register("a", ttl=0.5)
    lease.drain()
    for body in (1, 2):
        proxied.send("a", body)
    messages = lease.messages(background_acks=False)
    epoch, message = lease.epoch, next(messages)
    proxy.faults["heartbeat"] = Exchange.drop
    eventually(lambda: api("leases/a")["state"] == "expired")
    assert not lease.held and messages.get(0.01) is None
    message.ack()
    proxy.faults.clear()
    eventually(lambda: api("leases/a")["state"] == "draining")
    next(messages).ack()
    assert lease.epoch > epoch and api("mailboxes/a")["pending"] == 0


def test_operators_drain_outlasts_an_expiry(proxy, proxied, api):
    lease = proxied.register("a", ttl=2)
    epoch = lease.epoch
    api("leases/a", "PATCH", body={"epoch": epoch, "state": "draining"})
    proxy.faults["heartbeat"] = Exchange.drop
    eventually(lambda: api("leases/a")["state"] == "expired")
    proxy.faults.clear()
    eventually(lambda: lease.epoch > epoch and api("leases/a")["state"] == "draining")


@pytest.mark.parametrize(("cause", "action"), [("evicted", ("DELETE", "evict=true")), ("replaced", ("PUT",))])
def test_eviction_and_takeover_are_final(client, api, skip_time, cause, action):
    lease = client.register("a", ttl=100)
    client.send("a", 1)
    message = next(lease.messages(background_acks=False))
    api("leases/a", *action)
    with pytest.raises(rollcall.LeaseLostError):
        message.ack()
    skip_time(40)
    assert not lease.sleep(TIMEOUT)
    with pytest.raises(rollcall.LeaseLostError):
        lease.messages().get(TIMEOUT)
    assert not lease.held and lease.error.code == cause


def test_exclusive_registration_spares_the_holder(client):
    lease = client.register("a")
    with pytest.raises(rollcall.RollcallError, match="id_taken"):
        client.register("a", exclusive=True)
    assert client.alive()[0].epoch == lease.epoch


def test_hung_checks_and_requests_starve_nobody(client, proxy, proxied, skip_time):
    healthy = threading.Event()
    healthy.set()
    proxy.faults["heartbeat"] = Exchange.hang
    proxied.register(ttl=100)
    before = set(threading.enumerate())
    for _ in range(20):
        client.register(ttl=100, health=healthy.wait)
        client.register(ttl=100, service="well")
    healthy.clear()
    skip_time(40)
    eventually(lambda: all(instance.raw["renewals"] for instance in client.alive("well")))
    eventually(lambda: sum(thread.name.startswith("rollcall") for thread in set(threading.enumerate()) - before) == 1)
    healthy.set()


def test_lists_and_snapshots_are_whole(client, api):
    for batch in "ab":
        api("registrations", "POST", body={"leases": [{"id": f"{batch}{n}", "ttl_ms": 600_000} for n in range(501)]})
    assert len(set(client.alive())) == len(next(client.watch()).instances) == 1002


def test_watch_resumes_and_starts_over_after_a_gap(client, proxy, proxied):
    events = proxied.watch("web")
    assert next(events).instances == []
    proxy.once("watch", lambda exchange: (exchange.forward(), exchange.drop()))
    client.register("a", service="web").leave()
    assert [next(events).type, next(events).type] == ["registered", "left"]
    assert next(client.watch("web", after=1)).type == "snapshot"
    threading.Timer(0.01, events.close).start()
    assert list(events) == []


def test_mail_is_redelivered_once_per_nack(client, api):
    lease = client.register("a", service="web", owner="ann")
    client.send("a", b"\xff")
    client.send("ann", {"é": 1}, kind="owner", sender="bob")
    client.send("web", 0, kind="service")
    messages = lease.messages()
    got = [next(messages) for _ in range(3)]
    assert [message.body for message in got] == [b"\xff", {"é": 1}, 0] and got[1].sender == "bob"
    got[0].nack()
    assert next(messages).attempts == 1 and messages.get(0.1) is None
    lease.leave()
    got[0].ack()
    assert list(messages) == [] and api("mailboxes/a")["pending"] == 0


def test_expired_mail_is_reported(client, api, caplog, monkeypatch):
    monkeypatch.setattr(rollcall._feeds, "POLL_WAIT", 0.02)
    client.send("a", 1, ttl=0.001)
    eventually(lambda: api("mailboxes/a")["pending"] == 0)
    messages = client.register("a").messages()
    eventually(lambda: messages.get(0.05) or "expired unread" in caplog.text)
    client.send("a", 2)
    assert next(messages).body == 2 and caplog.text.count("expired unread") == 1


def test_pings_and_runs(client, api):
    client.ping("a", ttl=90, failed="disk full")
    assert api("leases/a")["certificate"]["reason"] == "disk full"
    divide = client.job("b", ttl=60)(lambda n: 1 / n)
    divide(1)
    with pytest.raises(ZeroDivisionError):
        divide(0)
    assert (api("jobs/b")["state"], len(api("jobs/b")["runs"])) == ("failed", 2)
    options = {"schedule": "* * * * *", "once": True}
    with client.job("c", **options), pytest.raises(rollcall.LockedError), client.job("c", **options):
        pass


def test_job_runs_without_the_cluster(proxy, caplog):
    proxy.faults[""] = Exchange.drop
    with rollcall.Client(proxy.address, timeout=0.02) as client, client.job("a"):
        assert "not recorded" in caplog.text


def test_abandoned_readers_stop_polling_in_an_outage(proxy, proxied, skip_time):
    streams = [proxied.register(ttl=1000).messages(), proxied.watch()]
    proxied.send(proxied.alive()[0].id, 1)
    proxy.faults["GET"] = Exchange.drop
    assert not any(stream.get(0.01) for stream in streams)
    skip_time(11)
    eventually(lambda: all(stream._core._fetching.done() for stream in streams))
    proxy.faults.clear()
    assert all(stream.get(TIMEOUT) for stream in streams)


@pytest.mark.parametrize(("asked_ago", "waited", "want"), [(100, 0, 1), (0, 100, 2)])
def test_message_is_dropped_only_if_it_has_expired(client, monkeypatch, asked_ago, waited, want):
    class Aged(rollcall._feeds.Delivery):
        def __init__(self, message, asked, arrived):
            super().__init__(message, asked - asked_ago - waited, arrived - waited)

    monkeypatch.setattr(rollcall._feeds, "Delivery", Aged)
    client.send("a", 1, ttl=60)
    client.send("a", 2)
    assert next(client.register("a").messages()).body == want
