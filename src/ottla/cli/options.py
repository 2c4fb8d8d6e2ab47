"""Options that several commands share."""

import functools
import re
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

import click
from msgspec import Struct

from ottla.cli.connection import DEFAULT_BOOTSTRAP, connect, key_values
from ottla.cli.output.printing import FORMATS, say

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem


HELP_NAMES: Final = {"help_option_names": ["-h", "--help"], "max_content_width": 100}
DECODINGS: Final = ("auto", "text", "hex", "integer", "float", "msgpack", "protobuf")
"""``formats.display.decodings.Decoding``, which `--help` does not import."""
EARLIEST_MS: Final = 10**11
"""A time in 1973. A lower number is a year, a date or epoch seconds."""


def connection_options[CommandT: Callable[..., Any]](command: CommandT) -> CommandT:
    """``-b``, ``--profile``, ``-X`` and ``--command-config``: the parameter ``connection`` of the command."""
    return _connected(command, _CONNECTION)


def settings_options[CommandT: Callable[..., Any]](command: CommandT) -> CommandT:
    """As ``connection_options`` without ``-b``, for a command that talks to no broker."""
    return _connected(command, _CONNECTION[1:])


def _connected[CommandT: Callable[..., Any]](command: CommandT, options: Sequence[Callable[[Any], Any]]) -> CommandT:
    @functools.wraps(command)
    def connected(*args: Any, **kwargs: Any) -> Any:
        given = {name: kwargs.pop(name, None) for name in ("bootstrap", "profile", "settings", "command_config")}
        return command(*args, connection=connect(**given), **kwargs)

    for option in reversed(options):
        connected = option(connected)
    return connected  # type: ignore[return-value]


_CONNECTION: Final = (
    click.option(
        "-b",
        "--bootstrap",
        metavar="HOST:PORT,...",
        help=f"Bootstrap servers.  [env: KAFKA_BOOTSTRAP_SERVERS; default: {DEFAULT_BOOTSTRAP}]",
    ),
    click.option(
        "--profile",
        metavar="NAME",
        envvar="OTTLA_PROFILE",
        help="Connection profile (see `ottla profile list`).  [env: OTTLA_PROFILE]",
    ),
    click.option("-X", "settings", metavar="KEY=VALUE", multiple=True, help="Client setting; repeatable."),
    click.option(
        "--command-config",
        type=click.Path(dir_okay=False, exists=True),
        metavar="FILE",
        help="Java properties file with client settings.",
    ),
)


def output_option[CommandT: Callable[..., Any]](
    shape: Any, *, formats: Sequence[str] = FORMATS
) -> Callable[[CommandT], CommandT]:
    """``-o/--output``: the parameter ``output``; ``-o help`` prints ``shape`` and ends the command.

    For a type that is slow to import, ``shape`` is a function that returns it.
    """

    def read(ctx: click.Context, _parameter: click.Parameter, value: str) -> str:
        if value == "help":
            from ottla.cli.output.json_help import describe

            click.echo(describe(shape))
            ctx.exit()
        return value

    option = click.option(
        "-o",
        "--output",
        type=click.Choice([*formats, "help"]),
        default="table",
        show_default=True,
        # Handle `-o help` before click reports a missing argument.
        is_eager=True,
        callback=read,
        help="Output format; help prints the JSON structure.",
    )

    def decorate(command: CommandT) -> CommandT:
        # For the reference page; `functools.wraps` copies the attribute to the outer functions.
        command.shape = shape  # type: ignore[attr-defined]
        return option(command)

    return decorate


def states_option[CommandT: Callable[..., Any]](states: Sequence[str]) -> Callable[[CommandT], CommandT]:
    """``-s/--state``: the parameter ``states``, a selection of ``states``."""
    return click.option(
        "-s",
        "--state",
        "states",
        type=click.Choice(states, case_sensitive=False),
        multiple=True,
        metavar="STATE",
        help=f"Filter by state: {', '.join(states)}; repeatable.",
    )


class Failure(click.ClickException):
    """An error of the command itself, with what to do about it. The exit code is 1."""

    def __init__(self, message: str, fix: str | None = None) -> None:
        super().__init__(message)
        self.fix = fix


class Number(click.IntRange):
    """An integer within limits. Help and errors call it a number."""

    name = "number"


log_level_option: Final = click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"], case_sensitive=False),
    default="warning",
    show_default=True,
    envvar="OTTLA_LOG_LEVEL",
    show_envvar=True,
    help="Log level (logs go to stderr).",
)
yes_option: Final = click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")


def duration(_ctx: click.Context, _parameter: click.Parameter, text: str) -> str:
    """Check a duration in the syntax of Prometheus. The callback of click options."""
    if not re.fullmatch(r"(?=.)([0-9]+h)?([0-9]+m)?([0-9]+s)?([0-9]+ms)?", text):
        raise click.BadParameter(f"{text!r} is not a duration, such as 500ms, 15s or 1m30s")
    return text


def duration_seconds(text: str) -> float:
    """Return the seconds of a text that ``duration`` has accepted."""
    units = {"h": 3600, "m": 60, "s": 1, "ms": 0.001}
    return sum(int(number) * units[unit] for number, unit in re.findall(r"([0-9]+)([a-z]+)", text))


def duration_ms(_ctx: click.Context, _parameter: click.Parameter, text: str | None) -> int | None:
    """Parse a duration such as ``1d12h`` or ``250ms`` to milliseconds. The callback of click options."""
    from ottla.operations.positions import parse_duration

    try:
        return None if text is None else parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def parse_moment(text: str, option: str) -> int:
    """Return the milliseconds of an option that names a time. Raises ``click.BadParameter``."""
    from ottla.operations.positions import parse_time

    try:
        # Positions in a log write a time with this prefix.
        moment_ms = parse_time(text.removeprefix("@"))
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint=option) from None
    if moment_ms < EARLIEST_MS:
        raise click.BadParameter(f"{text!r} is before 1974; a number counts milliseconds", param_hint=option)
    return moment_ms


def byte_rate(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> int | None:
    """Parse bytes each second, with an optional unit: ``500k``, ``20M``, ``1 GiB``."""
    if value is None:
        return None
    from ottla.operations.changes.units import parse_byte_rate

    try:
        rate = parse_byte_rate(value.lower())
    except ValueError:
        rate = 0
    if not rate:
        raise click.BadParameter(f"{value!r} is not a number of bytes such as 500k, 20M or 1G")
    return rate


def setting_values(ctx: click.Context, parameter: click.Parameter, values: Sequence[str]) -> dict[str, str]:
    """Parse ``KEY=VALUE`` pairs of Kafka's settings. Durations and sizes may have a unit: ``7d``, ``1GiB``."""
    from ottla.operations.changes.units import without_units
    from ottla.operations.errors import OperationError

    try:
        return without_units(key_values(ctx, parameter, values))
    except OperationError as error:
        raise click.BadParameter(str(error)) from None


def confirm(question: str, preview: Sequence[str], *, yes: bool) -> None:
    """Show the planned change and ask for confirmation. Without a terminal, ``--yes`` is required."""
    for line in preview:
        say(line)
    if yes:
        return
    if not _has_terminal():
        refusal = click.UsageError("nothing was changed: cannot ask for confirmation without a terminal")
        refusal.fix = "pass --yes to skip the confirmation."  # type: ignore[attr-defined]  # shown by main
        raise refusal
    if not click.confirm(question, err=True):
        say("nothing was changed")
        raise click.exceptions.Exit(1)


def confirm_on_terminal(question: str, *, yes: bool) -> None:
    """Ask for confirmation only on a terminal. This is for commands that scripts run without ``--yes``."""
    confirm(question, (), yes=yes or not _has_terminal())


def _has_terminal() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()


def complete_topic(ctx: click.Context, _parameter: click.Parameter, begun: str) -> "list[CompletionItem]":
    """Return the topic names of the cluster, for the completion of the shell."""
    from ottla.cli.completion_cache import names

    return names(ctx, "topics", begun)


def complete_group(ctx: click.Context, _parameter: click.Parameter, begun: str) -> "list[CompletionItem]":
    """Return the group names of the cluster, for the completion of the shell."""
    from ottla.cli.completion_cache import names

    return names(ctx, "groups", begun)


class Scope(Struct, frozen=True, kw_only=True):
    """What a command checks beside the brokers."""

    brokers_only: bool
    connect_url: str | None
    sql_url: str | None
    stalled_after: str


def stalled_after_option(command: Callable[..., Any]) -> Callable[..., Any]:
    return click.option(
        "--stalled-after",
        default="1m",
        show_default=True,
        callback=duration,
        metavar="DURATION",
        help="How long a job, such as a connector, may have work without making progress.",
    )(command)


def service_url_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options of the parameters ``connect_url`` and ``sql_url``."""
    connect = click.option(
        "--connect-url",
        metavar="URL",
        envvar="KAFKA_CONNECT_URL",
        help="A Connect worker.  [env: KAFKA_CONNECT_URL; default: ottla.connect.url, else found in the cluster]",
    )
    sql = click.option(
        "--sql-url",
        metavar="URL",
        envvar="OTTLA_SQL_SERVER",
        help="A SQL server.  [env: OTTLA_SQL_SERVER; default: ottla.sql.url, else found in the cluster]",
    )
    return connect(sql(command))


def scope_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options of the parameter ``scope``."""

    @click.option("--brokers-only", is_flag=True, help="Leave out services and jobs, as a broker's probe should.")
    @service_url_options
    @stalled_after_option
    @functools.wraps(command)
    def with_scope(*args: Any, **kwargs: Any) -> Any:
        scope = Scope(**{name: kwargs.pop(name) for name in Scope.__struct_fields__})
        if scope.brokers_only:
            reject_service_options("--brokers-only")
        return command(*args, scope=scope, **kwargs)

    return with_scope


def reject_service_options(reason: str) -> None:
    """Raise ``click.UsageError`` if the command line has an option for the services, which are not checked."""
    context = click.get_current_context()
    for name in ("connect_url", "sql_url", "stalled_after"):
        if context.get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError(f"--{name.replace('_', '-')} has no effect with {reason}")
