"""`ottla query --serve`: runs the gateway for PostgreSQL clients until a signal ends it."""

import errno
import os
import secrets
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import quote

import click

from ottla.analytics.postgres import Gateway, GatewaySettings
from ottla.analytics.postgres.settings import MEMORY_BYTES, SESSION_BYTES_MIN
from ottla.cli.options import Failure, duration_seconds
from ottla.cli.output.printing import say
from ottla.cli.query.options import QueryOptions
from ottla.cli.query.runner import explained
from ottla.cli.records.encodings import decode_all
from ottla.runtime.host.cgroups import available_resources

PASSWORD_VARIABLE: Final = "OTTLA_QUERY_PASSWORD"  # noqa: S105 - only its name


def serve(options: QueryOptions) -> None:
    given_password = _given_password(options.password_file)
    settings = _settings(options, given_password or secrets.token_hex(16))
    connect = partial(options.connector(), sandboxed=True)
    # A wrong address or login fails here, and not at the first client.
    with explained(), connect() as connection:
        gateway = Gateway(connect, settings)
        connection.topics()
    with suppress(KeyboardInterrupt), ExitStack() as stack:
        try:
            stack.enter_context(gateway)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            raise Failure(f"port {options.port} is already in use", "choose another one with --port.") from None
        host, port = gateway.address
        url = f"postgresql://{quote(settings.user, safe='')}@{host}:{port}/ottla"
        click.echo(f"ready query={url}")
        say(f"connect with: psql {url}")
        if given_password is None:
            say(f"password: {settings.password}")
        gateway.serve_forever()


def _given_password(path: str | None) -> str | None:
    password = os.environ.get(PASSWORD_VARIABLE)
    if path is not None:
        password, _, _ = decode_all(Path(path).read_bytes(), path, "utf-8").partition("\n")
    if password == "":
        raise click.UsageError(f"the password in {path or PASSWORD_VARIABLE} is empty")
    return password


def _settings(options: QueryOptions, password: str) -> GatewaySettings:
    memory_bytes = options.memory_bytes()
    if memory_bytes is None:
        needed = min(options.max_connections * SESSION_BYTES_MIN, MEMORY_BYTES)
        memory_bytes = max(available_resources().fit_bytes(MEMORY_BYTES), needed)
    try:
        return GatewaySettings(
            port=options.port,
            user=options.user,
            password=password,
            statement_timeout_ms=round(duration_seconds(options.statement_timeout) * 1000),
            connections_max=options.max_connections,
            memory_bytes_max=memory_bytes,
        )
    except ValueError as error:
        raise click.UsageError(str(error)) from None
