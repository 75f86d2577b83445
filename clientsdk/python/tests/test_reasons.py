"""The cluster gets the type and the place of an exception, and only the text of a Failure."""

import asyncio
import errno
import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from harness import TIMEOUT, eventually

import rollcall

Api = Callable[..., Any]

SECRET = "swordfish"
HERE = "at test_reasons.py"
SINCE_3_11 = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs ExceptionGroup")


def run_command() -> None:
    subprocess.run(["false", f"--password={SECRET}"], check=True)


def parse() -> None:
    json.loads(SECRET)


def open_file() -> None:
    os.stat(f"/{SECRET}")


def exit_with_text() -> None:
    sys.exit(SECRET)


def raise_with_cause() -> None:
    raise KeyError(SECRET) from rollcall.Failure(SECRET)


def raise_group() -> None:
    raise ExceptionGroup(SECRET, [ExceptionGroup(SECRET, [ValueError(SECRET)])])  # noqa: F821


def run_without_a_file() -> None:
    eval(f"int('{SECRET}')")


def give_reason() -> None:
    raise rollcall.Failure("disk full") from OSError(errno.ENOSPC, SECRET)


def wrap_exception() -> None:
    raise rollcall.Failure("no backup", OSError(errno.ENOSPC, SECRET))


def place(function: Callable[[], None]) -> str:
    return f"{HERE}:{function.__code__.co_firstlineno + 1}"


def reason_of(api: Api, id: str) -> str:
    return eventually(lambda: api(f"leases/{id}").get("certificate"))["reason"]


@pytest.mark.parametrize(
    ("work", "want"),
    [
        (run_command, f"CalledProcessError {place(run_command)} (exit code 1)"),
        (parse, f"JSONDecodeError {place(parse)}"),
        (open_file, f"FileNotFoundError {place(open_file)} (ENOENT)"),
        (exit_with_text, f"exit code 1 {place(exit_with_text)}"),
        (raise_with_cause, f"KeyError {place(raise_with_cause)}"),
        pytest.param(raise_group, f"ValueError {place(raise_group)}", marks=SINCE_3_11),
        (run_without_a_file, f"ValueError {place(run_without_a_file)}"),
        (give_reason, "disk full"),
        (wrap_exception, "no backup: OSError (ENOSPC)"),
    ],
)
def test_every_block_reports_type_and_place(
    client: rollcall.Client, api: Api, work: Callable[[], None], want: str
) -> None:
    raises = (Exception, SystemExit)
    with pytest.raises(raises), client.job("job"), client.register("lease"), client.lock("a") as lock:
        work()
    with pytest.raises(raises):
        client.job("decorated")(work)()
    with pytest.raises(raises), rollcall.Client() as other:
        other.register("closed")
        work()

    async def main() -> None:
        with pytest.raises(raises):
            async with rollcall.aio.Client() as aio, aio.job("aio-job"), aio.register("aio-lease"):
                work()

    asyncio.run(main())

    ids = ["job", "lease", lock.id, "decorated", "closed", "aio-job", "aio-lease"]
    assert {id: reason_of(api, id) for id in ids} == dict.fromkeys(ids, want)


def test_exception_as_an_argument(client: rollcall.Client, api: Api) -> None:
    with pytest.raises(ValueError) as raised:
        parse()
    want = f"JSONDecodeError {place(parse)}"

    client.ping("job", failed=raised.value)
    lease = client.register("lease")
    client.send("lease", 1)
    messages = lease.messages()
    messages.get(TIMEOUT).nack(raised.value)
    assert messages.get(TIMEOUT).raw["reason"] == want

    lease.leave(raised.value)
    assert [reason_of(api, "job"), reason_of(api, "lease")] == [want, want]


def test_health_check_keeps_its_text_in_the_process(
    client: rollcall.Client, api: Api, skip_time: Callable[[float], None], caplog: pytest.LogCaptureFixture
) -> None:
    lock = client.lock("a", ttl=100, health=run_command)
    skip_time(40)
    eventually(lambda: SECRET in caplog.text)
    skip_time(40)
    assert SECRET in str(lock.error)

    lock.release()
    want = f"lock a is lost: the health check failed: CalledProcessError {place(run_command)} (exit code 1)"
    assert reason_of(api, lock.id) == want


@pytest.mark.parametrize(
    ("ending", "want"),
    [
        ("library.fail(secret)", "ValueError at main.py:4"),
        ("sys.exit(secret)", "exit code 1 at main.py:4"),
        ("raise rollcall.Failure('no database') from OSError(secret)", "no database"),
        ("print(secret, file=sys.stderr); sys.exit(rollcall.Failure('no database'))", "no database"),
    ],
)
def test_end_of_an_installed_program(api: Api, tmp_path: Path, ending: str, want: str) -> None:
    installed = tmp_path / "site-packages"
    (installed / "shop").mkdir(parents=True)
    (installed / "library.py").write_text("def fail(text): raise ValueError(text)")
    source = f"import library, rollcall, sys\ndef main(secret):\n rollcall.Client().register('a')\n {ending}"
    (installed / "shop/main.py").write_text(source)
    launcher = f"import sys; sys.path.append({str(installed)!r}); from shop.main import main; main(sys.argv[1])"
    (tmp_path / "launcher").write_text(launcher)

    args = [sys.executable, tmp_path / "launcher", SECRET]
    result = subprocess.run(args, capture_output=True, text=True, timeout=TIMEOUT)
    assert (result.returncode, SECRET in result.stderr) == (1, True)
    assert reason_of(api, "a") == want


@pytest.mark.parametrize("address", [f"ann:{SECRET}@n1", f"ann:{SECRET},x@n1", f"https://n1/?key={SECRET}"])
def test_refused_address_is_not_quoted(address: str) -> None:
    with pytest.raises(ValueError) as raised:
        rollcall.Client(address)
    assert SECRET not in str(raised.value)
