import contextlib
import re
import shutil
import subprocess
import sys
from unittest.mock import AsyncMock, Mock

import pytest
from harness import PACKAGE, python

import rollcall

# A block that begins with the name of a file is a recipe, which servers.py runs.
EXAMPLES = re.findall(r"```python\n(?!# )(.*?)```", (PACKAGE / "README.md").read_text(), re.DOTALL)
OUTPUTS = ["working under", "migrate", "8081", "addresses:", "backends:", "cat.png", "back_up", "incidents", "lead"]


@pytest.mark.parametrize(("example", "output"), list(zip(EXAMPLES, OUTPUTS, strict=True)), ids=OUTPUTS)
def test_readme(client, monkeypatch, example, output):
    def once(stream):
        yield next(stream)

    monkeypatch.setattr(rollcall.Stream, "__iter__", once)
    monkeypatch.setattr(rollcall.Lock, "sleep", Mock(side_effect=KeyboardInterrupt))
    program = Mock(lead=AsyncMock())
    names = {name: getattr(program, name) for name in ("print", "migrate", "serve", "resize", "back_up", "lead")}
    names |= {"rollcall": rollcall, "client": client}
    with contextlib.suppress(KeyboardInterrupt):
        exec(example, names)
    names["client"].close()
    assert output in str(program.mock_calls)


def test_install_from_a_git_url(tmp_path, monkeypatch):
    """The repository is a copy, so that the test covers uncommitted changes."""
    shutil.copytree(PACKAGE, tmp_path / "repo/clientsdk/python", ignore=shutil.ignore_patterns(".*_cache", "dist"))
    monkeypatch.chdir(tmp_path)
    for args in "init -q", "add .", "-c user.name=test -c user.email=test@example.com commit -qm test":
        subprocess.run(["git", "-C", "repo", *args.split()], check=True)
    pip = [sys.executable, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--target", "site"]
    subprocess.run([*pip, f"git+file://{tmp_path}/repo#subdirectory=clientsdk/python"], check=True)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    assert python("with client.lock('a'): print(*rollcall.__path__)") == [str(tmp_path / "site/rollcall")]
    assert (tmp_path / "site/rollcall/py.typed").exists()
    (license,) = tmp_path.glob("site/*.dist-info/licenses/LICENSE")
    assert license.read_text() == (PACKAGE.parents[1] / "LICENSE").read_text()
