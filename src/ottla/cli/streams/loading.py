"""Imports the application that a command line names: ``MODULE[:APP]`` or ``FILE.py[:APP]``."""

from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from types import ModuleType

import click

from ottla.cli.user_modules import import_source, split_target
from ottla.streams.app import App, run_interceptor


class _Handled(BaseException):
    """Ends an import at its call of ``App.run``."""


def with_application(target: str, act: Callable[[App, int | None], None]) -> None:
    """Call ``act`` with an application. Raises ``click.UsageError`` if the target names none.

    If the module calls ``app.run(processes=N)`` as it is imported, ``act(app, N)`` takes the place of that call.
    """

    def intercept(app: App, processes: int | None) -> None:
        Context().run(act, app, processes)  # In which ``App.run`` is not intercepted.
        raise _Handled

    source, attribute = split_target(target)
    with suppress(_Handled):
        token = run_interceptor.set(intercept)
        try:
            module = import_source(source)
        finally:
            run_interceptor.reset(token)
        act(_application_of(module, source, attribute), None)


def _application_of(module: ModuleType, source: str, attribute: str) -> App:
    found = {name: value for name, value in vars(module).items() if isinstance(value, App)}
    if attribute in found:
        return found[attribute]
    if not attribute and len(set(found.values())) == 1:
        return next(iter(found.values()))
    if not found:
        raise click.UsageError(f"{source} has no App at module level")
    problem = f"has no App named {attribute!r}" if attribute else "has several applications"
    raise click.UsageError(f"{source} {problem}: use {' or '.join(f'{source}:{name}' for name in found)}")
