"""What `job` returns, in both interfaces."""

import contextlib
import functools
import inspect
import warnings
from collections.abc import Callable, Iterator
from typing import Any, TypeVar, cast

from ._engine import Submission, run, run_async
from ._runs import Job, Run, outcome_of

F = TypeVar("F", bound=Callable[..., object])


class JobReport:
    """Reports one `with` or `async with` block, or each call of a decorated function."""

    def __init__(self, job: Job) -> None:
        self._job, self._used = job, False

    def __del__(self) -> None:
        if not self._used:
            warnings.warn("job() reports nothing without a with block or a function", RuntimeWarning, stacklevel=2)

    @contextlib.contextmanager
    def _starting(self) -> Iterator[Run]:
        if self._used:
            raise RuntimeError("job() serves one with block: ask the client for another")
        self._used = True

        self._run = Run(self._job)
        try:
            yield self._run
        except BaseException as error:
            if self._note_end(error):  # no block follows, but the start may be recorded
                Submission(self._run.finish()).start()
            raise

    def __enter__(self) -> None:
        with self._starting() as starting:
            run(starting.start(), owners=(self._job.cluster,))

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if self._note_end(raised):
            run(self._run.finish(), owners=(self._job.cluster,))

    async def __aenter__(self) -> None:
        with self._starting() as starting:
            await run_async(starting.start(), owners=(self._job.cluster,))

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        if self._note_end(raised):
            await run_async(self._run.finish(), owners=(self._job.cluster,))

    def _note_end(self, raised: BaseException | None) -> bool:
        """Give the run its outcome, and report whether that is left to send."""
        self._run.outcome = outcome_of(raised)
        return self._run.is_unfinished()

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
