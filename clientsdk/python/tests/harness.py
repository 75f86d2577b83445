"""Real nodes, and a proxy that injects faults."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[1]
BINARY = os.getenv("ROLLCALL_BIN") or str(PACKAGE.parents[1] / "bin/rollcall")
TIMEOUT = 30

# The interpreter for a test's program. Warnings are errors, except two that the client cannot avoid.
PYTHON = [
    sys.executable,
    "-u",
    "-Werror",
    "-Wignore:This process:DeprecationWarning",  # a fork beside a thread
    "-Wignore:Module globals is missing:DeprecationWarning",  # Python 3.15 prints a traceback in a spawned child
]


def eventually(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.01)
    return result


def command(*args):
    return subprocess.check_output([BINARY, *args], text=True).strip()


def python(source, status=0):
    """Run a program that has `client`, and return its lines. A successful one must not write to stderr."""
    source = "import os, rollcall, signal, sys, threading\nclient = rollcall.Client()\n" + textwrap.dedent(source)
    args = [*PYTHON, "-Wignore::ResourceWarning", "-c", source]  # most programs leave `client` open on purpose
    result = subprocess.run(args, capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == status and (status or not result.stderr), result.stderr
    return result.stdout.splitlines()


@contextlib.contextmanager
def run_node(*flags):
    """Run a node, and yield its HOST:PORT."""
    args = [BINARY, "dev", "--http-addr", "127.0.0.1:0", "--default-ttl", "100s", *flags]
    with subprocess.Popen(args, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield next(line for line in process.stdout if "READY" in line).split("://")[1].split()[0]
        finally:
            process.terminate()
            process.communicate()


@contextlib.contextmanager
def run_cluster(size, *flags):
    """Run servers, and yield their addresses, separated by commas."""
    with contextlib.ExitStack() as stack:
        with contextlib.ExitStack() as reserved:
            sockets = [reserved.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3 * size)]
            free = [f"127.0.0.1:{sock.getsockname()[1]}" for sock in sockets]
        http, raft, gossip = free[::3], free[1::3], free[2::3]

        folder = stack.enter_context(tempfile.TemporaryDirectory())
        log = stack.enter_context(open(f"{folder}/log", "w"))
        for n in range(size):
            args = [BINARY, "server", "--node-id", f"n{n}", "--data-dir", f"{folder}/{n}"]
            args += ["--http-addr", http[n], "--raft-addr", raft[n], "--gossip-addr", gossip[n]]
            args += ["--bootstrap-expect", str(size), "--join", gossip[0], *flags]
            server = stack.enter_context(subprocess.Popen(args, stdout=log, stderr=log))
            stack.callback(server.kill)
        yield ",".join(http)


def fetch(address, method, path, body=None, headers=None):
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, path, body, headers or {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, json.load(response)


class Exchange(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append(self)
        self.server.bodies.append(self.body)
        line = f"{self.command} {self.path}"
        self.server.requests.append((line, self.headers))
        next((fault for part, fault in self.server.faults.copy().items() if part in line), Exchange.relay)(self)

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = do_CONNECT = serve

    def forward(self):
        return fetch(self.server.node, self.command, self.path, self.body, dict(self.headers))

    def respond(self, status, data, headers=None):
        body = json.dumps(data).encode()
        self.send_response_only(status)
        media = "application/problem+json" if status >= 400 else "application/json"
        for name, value in {"Content-Type": media, "Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def relay(self):
        self.respond(*self.forward())

    def drop(self):
        self.close_connection = True

    def hang(self):
        self.rfile.read()


class Proxy(ThreadingHTTPServer):
    """`faults` maps a part of "METHOD PATH" to a function that handles such an Exchange."""

    request_queue_size = 128

    def __init__(self, node, tls=None):
        super().__init__(("127.0.0.1", 0), Exchange)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.node, self.faults, self.seen, self.requests, self.bodies = node, {}, [], [], []
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def once(self, part, fault):
        self.faults[part] = lambda exchange: (self.faults.pop(part, None), fault(exchange))

    def handle_error(self, request, address):
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, address)

    def __exit__(self, *raised):
        self.shutdown()
        self.server_close()
        for exchange in self.seen:
            with contextlib.suppress(OSError):
                exchange.connection.shutdown(socket.SHUT_RDWR)
