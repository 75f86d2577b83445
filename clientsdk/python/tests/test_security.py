import base64
import json
import ssl
import subprocess
import zlib

import pytest
from harness import Proxy, command, eventually

from rollcall import Client, RollcallError


@pytest.mark.parametrize(("secret", "host"), [("new", "127.0.0.1"), ("old", "localhost")])
def test_token_alone_is_enough(secured, secret, host):
    with Client(secured.address.replace("127.0.0.1", host), token=secured.tokens[secret]) as client, client.lock("a"):
        client.send("b", "x" * 60_000)
        assert len(next(client.register("b").messages()).body) == 60_000


def test_foreign_cluster_is_not_trusted(secured):
    with Client(secured.address, token=secured.tokens["foreign"]) as client, pytest.raises(RollcallError) as raised:
        client.lock("a")
    assert raised.value.code == "untrusted"


def test_ca_file_replaces_the_pin(secured, tmp_path):
    (tmp_path / "ca").write_text(secured.ca)
    bare = secured.tokens["new"].rsplit("_", 2)[0]
    with Client(secured.address, token=f"{bare}_{zlib.crc32(bare.encode()):08x}", cacert=tmp_path / "ca") as client:
        assert client.alive() == []


def test_ssl_context_replaces_the_pin(secured):
    context, token = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), secured.tokens["new"]
    with Client(secured.address, token=token, ssl_context=context) as client:
        with pytest.raises(RollcallError, match="ssl_context"):
            client.alive()
        context.load_verify_locations(cadata=secured.ca)
        assert client.alive() == []
        assert client.request("POST", "/v1/mailboxes/a/messages", body={"body": 1})["id"]
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with pytest.raises(RollcallError, match="unverified"):
            client.alive()


def test_server_that_only_shows_the_pinned_ca_gets_no_token(node, secured, tmp_path):
    generate = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=x"
    subprocess.run([*generate.split(), "-addext", "subjectAltName=IP:127.0.0.1"], cwd=tmp_path, check=True)
    (tmp_path / "chain").write_text((tmp_path / "cert").read_text() + secured.ca)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "chain", tmp_path / "key")
    token = secured.tokens["new"]
    with Proxy(node, tls) as proxy:
        for address, cacert in (proxy.address, ""), (f"localhost:{proxy.server_port}", tmp_path / "cert"):
            with Client(address, token=token, cacert=cacert) as client, pytest.raises(RollcallError, match="trusted"):
                client.alive()
        assert not proxy.seen
        proxy.faults[""] = lambda exchange: exchange.respond(400, {"code": "x", "detail": str(exchange.headers)})
        trusting = Client(proxy.address, token=token, cacert=tmp_path / "cert")
        with trusting, pytest.raises(RollcallError, match=r"Bearer \[hidden\]"):
            trusting.alive()


def test_token_file_is_reloaded(secured, tmp_path, monkeypatch):
    monkeypatch.setenv("ROLLCALL_ADDR", secured.address)
    monkeypatch.setenv("ROLLCALL_TOKEN", secured.tokens["new"])
    a, b = (command("token", "create", "--role", "service", "--id", f"{n}:*", "--service", n) for n in "ab")
    file = tmp_path / "token"
    file.write_text(a)
    with Client(token_file=file) as client:
        file.write_text(b[:30])
        with pytest.raises(RollcallError, match=r"forbidden.*--id 'b:\*'"):
            client.lock("b")
        with pytest.raises(RollcallError, match=r"--id 'orders_\*'"):
            client.lock("orders/42")
        client.lock("a").release()
        file.write_text(b + "\n")
        client.lock("b").release()
        eventually(lambda: not client.holders("b"))


def test_bad_settings_are_refused_without_quoting_the_token(secured):
    token = secured.tokens["new"]
    for settings in (
        {"token": token[:-1]},
        {"token": f'"{token}"'},
        {"token": "a\r\nX: y"},
        {"token": "rcsecret_abc"},
        {"token_file": token},
        {"addresses": token},
        {"addresses": "http://node.invalid", "token": token},
        {"addresses": []},
    ):
        with pytest.raises((ValueError, RollcallError)) as raised:
            Client(**settings)
        assert token[15:40] not in str(raised.value)


def jwt(claims: object) -> str:
    payload = base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip("=")
    return f"eyJhbGciOiJFZERTQSJ9.{payload}.c2ln"


@pytest.mark.parametrize("audience", ["rollcall:default", ["app", "rollcall:chat"]])
def test_ticket_is_refused_with_what_to_use(audience: object) -> None:
    with pytest.raises(ValueError, match="token create --role device"):
        Client(token=jwt({"aud": audience, "sub": "valve-7"}))


@pytest.mark.parametrize("token", [jwt({"aud": "proxy"}), jwt({"sub": "rollcall:a"}), jwt([]), "a.b.c"])
def test_token_for_a_proxy_is_no_ticket(token: str) -> None:
    Client(token=token).close()
