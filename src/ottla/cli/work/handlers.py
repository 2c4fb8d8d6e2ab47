"""Finds the function that a command line names, and calls it with the argument that its annotation asks for.

A job is decoded for each attempt, in the slot that runs it. So a failed attempt cannot change the next one's argument,
a child process gets only bytes, and an outage of the registry spends no attempt.
"""

import asyncio
import inspect
import traceback
from annotationlib import Format
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, get_args, get_origin, get_type_hints

import click
from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.options import Failure
from ottla.cli.records.schema_values import registry_client
from ottla.cli.user_modules import import_source, split_target
from ottla.cli.work.decoding import Decoder
from ottla.client import ConsumerRecord, ShareRecord
from ottla.client._internal import DependencyError, NotAJob
from ottla.formats.registry.cache import SchemaCache, SchemaNeeded
from ottla.formats.registry_client import RegistryClientError
from ottla.model.event_classes import unaliased
from ottla.wire.conditions import is_erasure


class HandlerSource(Struct, frozen=True, kw_only=True):
    """What a process needs to load the handler."""

    target: str
    registry: str | None
    config: Mapping[str, str]
    """The settings of the connection, which include the registry's."""


class Handler:
    """A user's function as a handler of undecoded records. Raises ``TypeError`` if its annotation is not supported."""

    def __init__(self, function: Callable[[Any], Any], annotation: Any, schemas: SchemaCache | None) -> None:
        self._function = function
        self.is_async = inspect.iscoroutinefunction(_underlying(function))
        annotation = unaliased(annotation)
        self._takes_record = (get_origin(annotation) or annotation) in (ShareRecord, ConsumerRecord)
        key_kind: Any = bytes
        value_kind = annotation
        if self._takes_record:
            key_kind, value_kind = map(unaliased, get_args(annotation) or (bytes, bytes | None))
        # Most keys are not JSON, which is how a value of any type is read.
        self._keys = Decoder("key", bytes if key_kind is Any else key_kind, schemas)
        self._values = Decoder("value", value_kind, schemas)

    def call(self, record: ShareRecord) -> Any:
        """Call the function, and return its result.

        Raises ``TypeMismatch`` for a job that does not fit its type, and ``NotAJob`` for an erasure that does not.
        """
        while True:
            try:
                argument = self._argument(record)
                break
            except SchemaNeeded as needed:
                needed.fetch()
        return self._function(argument)

    async def call_async(self, record: ShareRecord) -> None:
        """Await the function. Raises as ``call``."""
        while True:
            try:
                argument = self._argument(record)
                break
            except SchemaNeeded as needed:
                await asyncio.to_thread(needed.fetch)
        await self._function(argument)

    def _argument(self, record: ShareRecord) -> Any:
        if record.value is None and not self._values.allows_null:
            if is_erasure(record.value, record.headers):
                raise NotAJob("the record is the tombstone of an erasure")
            raise self._values.mismatch("it is null")
        if self._takes_record:
            key = _decoded(self._keys, record, record.key)
            return replace(record, key=key, value=_decoded(self._values, record, record.value))
        return _decoded(self._values, record, record.value)


def load_handler(source: HandlerSource) -> Handler:
    """Import the handler. Raises ``click.ClickException``."""
    function = _function(source.target)
    schemas = None
    if source.registry is not None:
        client = registry_client(source.registry, source.config)
        schemas = SchemaCache(lambda: client)
    try:
        return Handler(function, _annotation(function), schemas)
    except (TypeError, NameError) as error:
        raise click.UsageError(f"{source.target} cannot be a handler: {error}") from None


def _function(target: str) -> Callable[..., Any]:
    source, name = split_target(target)
    if not name:
        raise click.UsageError(f"{target!r} names no function: use {source}:FUNCTION")
    try:
        module = import_source(source)
    except click.UsageError:
        raise
    except Exception as error:
        # Otherwise an error of the module, such as a refused connection, would be explained as the cluster's.
        raise Failure(f"importing {source} failed:\n{''.join(traceback.format_exception(error)).rstrip()}") from None
    function: Any = module
    for part in name.split("."):
        function = getattr(function, part, None)
    if callable(function):
        return function  # type: ignore[no-any-return]
    own = [
        f"{source}:{attribute}"
        for attribute, value in vars(module).items()
        if inspect.isfunction(value) and value.__module__ == module.__name__ and not attribute.startswith("_")
    ]
    problem = f"{source} (in {getattr(module, '__file__', None)}) has no function {name!r}"
    raise click.UsageError(f"{problem}: use {' or '.join(own)}" if own else problem)


def _underlying(function: Callable[..., Any]) -> Callable[..., Any]:
    """Return the function whose code runs when a partial function, or an object with ``__call__``, is called."""
    while isinstance(function, partial):
        function = function.func
    return function if inspect.isroutine(function) else type(function).__call__


def _annotation(function: Callable[..., Any]) -> Any:
    """Return the type of the job's parameter, by default ``ShareRecord``. Raises ``TypeError`` and ``NameError``."""
    underlying = _underlying(function)
    if inspect.isclass(function) or inspect.isgeneratorfunction(underlying) or inspect.isasyncgenfunction(underlying):
        raise TypeError("calling a class or a generator does not run the job")
    signature = inspect.signature(function, annotation_format=Format.FORWARDREF)
    try:
        [name] = signature.bind(None).arguments
    except TypeError:
        raise TypeError(f"it must take one argument, the job, not {signature}") from None
    annotation = signature.parameters[name].annotation
    if annotation is inspect.Parameter.empty:
        return ShareRecord
    # Only this annotation is evaluated: the others may name types that exist only for the type checker.
    holder = type("Parameter", (), {"__annotations__": {name: annotation}})
    namespace = getattr(inspect.unwrap(underlying), "__globals__", {})
    return get_type_hints(holder, namespace, namespace, include_extras=True)[name]


def _decoded(decoder: Decoder, record: ShareRecord, data: bytes | None) -> Any:
    try:
        return None if data is None else decoder.decode(record.topic, data, record.headers)
    except RegistryClientError as error:
        if error.retriable or error.fatal:
            raise DependencyError(f"the job's schema cannot be fetched: {error}") from error
        raise  # The registry has no such schema.
