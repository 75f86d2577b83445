"""A failed message holds back the later ones, also those that were fetched ahead."""

import asyncio
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import TIMEOUT, Exchange, eventually

import rollcall

BOTH_MODES = pytest.mark.parametrize("background_acks", [True, False])


def send_all(client, *bodies, **options):
    return [client.send("a", body, **options) for body in bodies]


def take(messages, count):
    return [messages.get(TIMEOUT) for _ in range(count)]


def handle(messages, count):
    """Ack so many messages, one after another, and return their bodies."""
    bodies = []
    for _ in range(count):
        message = messages.get(TIMEOUT)
        assert message, f"got only {bodies}, want {count} messages"
        bodies.append(message.body)
        message.ack()
    return bodies


def polls(proxy):
    return [line for line, _ in proxy.requests if "/messages?" in line]


def block_for_long(api, id):
    """Nack a message until its pause is 30 s."""
    for _ in range(9):
        api("mailboxes/a/nack", "POST", body={"ids": [id]})


@BOTH_MODES
def test_failure_holds_back_what_was_fetched_ahead(client, background_acks):
    send_all(client, "open", "close", "report")
    messages = client.register("a").messages(background_acks=background_acks)

    for attempts in range(2):
        message = messages.get(TIMEOUT)
        assert (message.body, message.attempts) == ("open", attempts)
        message.nack("jammed")

    assert handle(messages, 3) == ["open", "close", "report"]
    assert messages.get(0.1) is None


def test_nack_takes_effect_before_the_engine_runs(client):
    async def main():
        async with rollcall.aio.Client() as reader, reader.register("a") as lease:
            messages = lease.messages()
            message = await anext(messages)

            with rollcall._engine.engine().selector.busy:
                nacking = asyncio.ensure_future(message.nack())
                await asyncio.sleep(0)
                later = asyncio.ensure_future(anext(messages))
                await asyncio.sleep(0)

            await nacking
            return (await later).body

    send_all(client, "open", "close")
    assert asyncio.run(main()) == "open"


@pytest.mark.parametrize(("owner", "kind"), [(None, "id"), ("a", "owner")])
def test_order_outlasts_an_outage_and_the_lease(client, proxy, proxied, api, owner, kind):
    send_all(client, "open", "close", kind=kind)
    messages = proxied.start("a", owner=owner, ttl=1).messages()
    message = messages.get(TIMEOUT)

    proxy.faults[""] = Exchange.drop
    message.nack()
    assert messages.get(0.1) is None
    eventually(lambda: api("leases/a")["state"] == "expired")
    proxy.faults.clear()

    assert handle(messages, 2) == ["open", "close"]


@BOTH_MODES
def test_no_read_passes_a_nack(client, proxy, proxied, background_acks):
    send_all(client, "open", "close")
    lease, gate = proxied.register("a"), threading.Event()
    messages = lease.messages(background_acks=background_acks)
    proxy.faults["/nack"] = lambda exchange: (gate.wait(TIMEOUT), exchange.relay())

    with ThreadPoolExecutor() as pool:
        pool.submit(next(messages).nack)
        eventually(lambda: any("/nack" in line for line, _ in proxy.requests))
        early = [messages.get(0.1), lease.messages().get(0.1)]
        gate.set()

    assert early == [None, None]
    assert messages.get(TIMEOUT).attempts == 1


def test_blocking_nack_that_fails_repeats_the_message(client, proxy, proxied):
    send_all(client, "open", "close")
    messages = proxied.register("a").messages(background_acks=False)
    message = next(messages)

    proxy.faults["/nack"], proxied._core.timeout = Exchange.drop, 0.1
    with pytest.raises(rollcall.UnavailableError):
        message.nack()
    proxied._core.timeout = TIMEOUT

    assert handle(messages, 2) == ["open", "close"]


def test_poll_in_flight_is_forgotten(client, proxy, proxied):
    fetched, gate = threading.Event(), threading.Event()

    def late_page(exchange):
        response = exchange.forward()
        fetched.set()
        gate.wait(TIMEOUT)
        exchange.respond(*response)

    send_all(client, "open")
    messages = proxied.register("a").messages()
    message = next(messages)

    send_all(client, "close")
    proxy.once("GET", late_page)
    assert messages.get(0.01) is None and fetched.wait(TIMEOUT)
    message.nack()
    gate.set()

    assert handle(messages, 2) == ["open", "close"]


def test_second_iterator_forgets_too(client):
    send_all(client, "open", "close")
    lease = client.register("a")
    first, second = lease.messages(), lease.messages()
    message = next(first)
    next(second)

    message.nack()
    assert handle(second, 2) == ["open", "close"]


def test_read_needs_the_revision_of_the_nack(client, proxy, proxied):
    revisions = []

    def note_revision(exchange):
        status, data = exchange.forward()
        revisions.append(data["revision"])
        exchange.respond(status, data)

    send_all(client, "open")
    messages = proxied.register("a").messages()
    proxy.faults["/nack"] = note_revision
    next(messages).nack()
    next(messages)

    assert "min_revision" not in polls(proxy)[0]
    assert any(f"min_revision={revision}" in polls(proxy)[-1] for revision in revisions)


def test_message_that_ends_during_the_hold_is_not_handled(client, api):
    _, cancelled, _ = send_all(client, "open", "close", "report")
    messages = client.register("a").messages()
    next(messages).nack()

    api("mailboxes/a/ack", "POST", body={"ids": [cancelled]})
    assert handle(messages, 2) == ["open", "report"]


def test_long_hold_costs_one_poll_and_ends_with_an_operator(client, proxy, proxied, api, monkeypatch):
    monkeypatch.setattr(rollcall._feeds, "POLL_WAIT", 300)
    failed, _ = send_all(client, "open", "close")
    messages = proxied.register("a").messages()
    message = next(messages)
    block_for_long(api, failed)

    message.nack()
    assert messages.get(1) is None
    assert len(polls(proxy)) <= 2

    api("mailboxes/a/nack", "POST", body={"ids": [failed], "give_up": True})
    assert handle(messages, 1) == ["close"]


def test_unsettled_retry_is_not_polled_for(client, proxy, proxied, monkeypatch):
    monkeypatch.setattr(rollcall._feeds, "POLL_WAIT", 300)
    send_all(client, "open", "close")
    messages = proxied.register("a").messages()
    next(messages).nack()
    retry, before = next(messages), len(polls(proxy))

    assert messages.get(1) is None
    assert len(polls(proxy)) <= before + 1

    retry.ack()
    assert handle(messages, 1) == ["close"]


@pytest.mark.parametrize("ordered", [True, False])
def test_batch_that_waits_behind_its_own_retries_is_filled(client, api, caplog, monkeypatch, ordered):
    monkeypatch.setattr(rollcall._feeds, "POLL_WAIT", 0.05)
    monkeypatch.setattr(rollcall._feeds, "MAX_STALL", 0.2 if ordered else 1000)
    api("mailboxes/a/nack", "POST", body={"ids": send_all(client, 1, 2, 3)[:2]})
    messages = client.register("a").messages(ordered=ordered)

    batch = take(messages, 3)
    assert [message.body for message in batch] == [1, 2, 3]
    assert ("continue without order" in caplog.text) == ordered
    assert messages.get(0.6) is None, "want no second copy of a message that the program has"

    batch[0].give_up()
    batch[1].nack()
    batch[2].ack()
    assert handle(messages, 1) == [2]
    assert api("mailboxes/a")["dead"] == 1


def test_rest_of_a_batch_comes_again_unless_it_is_acked(client):
    send_all(client, 1, 2, 3, 4, 5)
    messages = client.register("a").messages()
    batch = take(messages, 4)

    batch[0].ack()
    batch[1].nack()
    batch[3].ack()
    assert handle(messages, 3) == [2, 3, 5]


@BOTH_MODES
@pytest.mark.parametrize("ordered", [True, False])
def test_thread_pool_loses_nothing(client, api, background_acks, ordered):
    done = set()

    def work(message):
        time.sleep(0.001 * (message.body % 3))
        if message.body % 10 == 3 and not message.attempts:
            message.nack()
        else:
            done.add(message.body)
            message.ack()

    def is_drained():
        while message := messages.get(0.01):
            pool.submit(work, message)
        return api("mailboxes/a")["pending"] == 0

    send_all(client, *range(40))
    messages = client.register("a").messages(background_acks=background_acks, ordered=ordered)
    with ThreadPoolExecutor(4) as pool:
        eventually(is_drained)
    assert done == set(range(40))


def test_unordered_nack_holds_nothing_back(client, api):
    send_all(client, "open", "close")
    messages = client.register("a").messages(ordered=False, background_acks=False)
    next(messages).nack()
    send_all(client, "report")

    got = [message.body for message in take(messages, 3)]
    assert got[0] == "close" and sorted(got[1:]) == ["open", "report"]


def test_message_to_a_service_holds_nothing_back(client):
    messages = client.register("a", service="a").messages()
    send_all(client, "open", "close", kind="service")

    next(messages).nack()
    assert handle(messages, 2) == ["close", "open"]


@BOTH_MODES
def test_give_up_makes_a_dead_letter_and_continues(client, proxy, proxied, api, background_acks):
    send_all(client, "nonsense", "close")
    messages = proxied.register("a").messages(background_acks=background_acks)

    next(messages).give_up("no such command")
    assert handle(messages, 1) == ["close"] and len(polls(proxy)) == 1

    (dead,) = eventually(lambda: api("mailboxes/a/dead")["messages"])
    assert (dead["body"], dead["reason"]) == ("nonsense", "no such command")


def test_asyncio_gives_up_with_an_exception(client, api):
    async def main():
        async with rollcall.aio.Client() as reader, reader.register("a") as lease:
            messages = lease.messages()
            await (await anext(messages)).nack()

            retry = await anext(messages)
            try:
                json.loads(retry.body)
            except ValueError as error:
                await retry.give_up(error)
            return (await anext(messages)).body

    send_all(client, "secret", "close")
    assert asyncio.run(main()) == "close"

    (dead,) = api("mailboxes/a/dead")["messages"]
    assert dead["reason"].startswith("JSONDecodeError at test_order.py:")
