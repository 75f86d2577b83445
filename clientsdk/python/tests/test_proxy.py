import select
import socket

import pytest
from harness import eventually

from rollcall import Client, RollcallError, UnavailableError
from rollcall._proxy import route


@pytest.fixture(autouse=True)
def environment(proxy, monkeypatch):
    real = socket.getaddrinfo

    def look_up(host, *args, **options):
        assert host == "127.0.0.1"
        return real(host, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setenv("HTTPS_PROXY", f"http://ann:p%40@{proxy.address}")


def test_node_is_verified_through_the_tunnel(proxy, secured):
    def tunnel(exchange):
        exchange.drop()
        exchange.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        with socket.create_connection(secured.address.split(":")) as node:
            peers = {node: exchange.connection, exchange.connection: node}
            while data := (source := select.select(peers, [], [])[0][0]).recv(4096):
                peers[source].sendall(data)

    proxy.faults["CONNECT"] = tunnel
    token = secured.tokens["new"]
    with Client(secured.address, token=token) as client:
        assert client.alive() == proxy.seen == []
    with Client("node.test", token=token) as client, client.lock("a", wait=0):
        assert dict(proxy.seen[0].headers) == {"Host": "node.test:7700", "Proxy-Authorization": "Basic YW5uOnBA"}
    with Client("node.test", token=secured.tokens["foreign"]) as client, pytest.raises(RollcallError, match="trusted"):
        client.alive()


@pytest.mark.parametrize("response", [b"407 No\r\n\r\n", b"200 OK\r\n\r\nHTTP/1.1 200 OK\r\n"])
def test_bad_tunnel_is_not_used(proxy, response):
    proxy.faults["CONNECT"] = lambda exchange: exchange.wfile.write(b"HTTP/1.1 " + response)

    def refused():
        with Client("https://node.test", timeout=0.1) as client, pytest.raises(UnavailableError) as raised:
            client.alive()
        return "HTTPS_PROXY: no tunnel" in str(raised.value)

    eventually(refused)


def test_exemptions(monkeypatch):
    monkeypatch.setenv("no_proxy", "A.test, .b.test,c.test:1,d.test:2,10.0.0.0/8,[fd00::1]:1,")
    direct = ["a.test", "x.a.test", "x.b.test", "c.test", "10.1.2.3", "fd00::1"]
    others = ["xa.test", "b.test", "d.test", "192.0.2.1", "e.test."]
    assert [host for host in direct + others if not route(host, 1, host)[2]] == direct


@pytest.mark.parametrize("url", ["socks5://ann:secret@proxy.test", "http://ann:secret/@proxy.test"])
def test_other_proxies_are_refused(monkeypatch, url):
    monkeypatch.setenv("HTTPS_PROXY", url)
    with pytest.raises(ValueError, match="NO_PROXY") as raised:
        Client("https://node.test")
    assert "secret" not in str(raised.value)
