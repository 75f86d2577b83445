"""What `job` returns, in both interfaces."""

import functools
import inspect
import os
import warnings
from collections.abc import Callable
from typing import Any, TypeVar, cast

from ._calls import Job, Run
from ._engine import Coro, Submission, run, run_async

F = TypeVar("F", bound=Callable[..., object])


class JobReport:
    """Reports one `with` or `async with` block, or each call of a decorated function."""

    def __init__(self, job: Job) -> None:
        self._job, self._used = job, False

    def __del__(self) -> None:
        if not self._used:
            warnings.warn("job() reports nothing without a with block or a function", RuntimeWarning, stacklevel=2)

    def _use(self) -> Job:
        if self._used:
            raise RuntimeError("job() serves one with block: ask the client for another")
        self._used = True
        return self._job

    def _begin(self, started: Run) -> None:
        """The caller's thread starts and stops the heartbeats, so that a cancelled report cannot leave them behind."""
        self._run, self._heartbeats = started, Submission(self._job.send_heartbeats(started))
        try:
            self._heartbeats.start()
        except BaseException:  # after Ctrl-C, no block follows whose end would stop them
            self._heartbeats.cancel()
            raise

    def _end(self, raised: BaseException | None) -> Coro[None]:
        if self._run.pid == os.getpid():
            self._heartbeats.cancel()
        return self._job.finish(self._run, raised)

    def __enter__(self) -> None:
        self._begin(run(self._use().start(), owners=(self._job.cluster,)))

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        run(self._end(raised), owners=(self._job.cluster,))

    async def __aenter__(self) -> None:
        self._begin(await run_async(self._use().start(), owners=(self._job.cluster,)))

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        await run_async(self._end(raised), owners=(self._job.cluster,))

    def __call__(self, function: F) -> F:
        self._used = True
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("job() cannot decorate a generator: use a with block")

        def blocking(*args: Any, **kwargs: Any) -> object:
            with JobReport(self._job):
                return function(*args, **kwargs)

        async def awaiting(*args: Any, **kwargs: Any) -> object:
            async with JobReport(self._job):
                return await cast(Any, function(*args, **kwargs))

        return cast(F, functools.wraps(function)(awaiting if inspect.iscoroutinefunction(function) else blocking))
