"""The root of the command tree. A command is imported when it runs; `ottla --help` only needs the table in this module.

Exit codes: 0 done; 1 the operation failed; 2 the command line or configuration is wrong; 3 the cluster cannot be
reached; 130 interrupted; 141 the reader of stdout has ended.
"""

import errno
import os
import signal
import sys
from importlib import import_module
from typing import Any, Final

import click

from ottla import __version__

EXIT_CODES: Final = (
    "Exit codes: 0 success, 1 failure, 2 invalid usage or configuration, 3 cluster unreachable, "
    "4 `connect verify` cannot tell, 5 `plan --check` found changes, 6 `plan --check` found failures, "
    "130 interrupted, 141 broken pipe on stdout."
)

COMMANDS: Final = {
    "acl": ("ottla.cli.commands.acl", "Manage ACLs; explain why access is allowed or denied."),
    "apply": ("ottla.cli.commands.apply:apply", "Change a cluster to match a TOML or YAML file."),
    "backup": ("ottla.cli.commands.backup", "Back up any Kafka cluster; restore it as of any moment."),
    "bench": ("ottla.cli.commands.bench", "Benchmark throughput and latency."),
    "cluster": ("ottla.cli.commands.cluster", "Inspect brokers and health; remove nodes; migrate."),
    "completion": ("ottla.cli.commands.completion", "Print shell completion for bash, zsh or fish."),
    "config": ("ottla.cli.commands.config", "Show and change configuration; list all keys."),
    "connect": ("ottla.cli.commands.connect", "Run Kafka Connect and manage connectors."),
    "console": ("ottla.cli.commands.console", "Run the web console for any Kafka cluster."),
    "consume": ("ottla.cli.commands.consume", "Print the records of a topic."),
    "dead-letters": ("ottla.cli.commands.dead_letters", "List and redrive the jobs that were given up."),
    "demo": ("ottla.cli.commands.demo", "Run the platform with live sample data."),
    "doctor": ("ottla.cli.commands.doctor", "Diagnose a cluster or a data directory."),
    "dump": ("ottla.cli.commands.dump", "Print the contents of data files."),
    "explain": ("ottla.cli.commands.explain", "Explain an error or a status message, and its fix."),
    "export": ("ottla.cli.commands.apply:export", "Print the file that declares a cluster's layout."),
    "generate": ("ottla.cli.commands.generate", "Print files for Prometheus and Grafana."),
    "group": ("ottla.cli.commands.group", "Manage consumer groups and their offsets."),
    "offsets": ("ottla.cli.commands.offsets", "Show the start and end offsets of partitions."),
    "partition": ("ottla.cli.commands.partition", "List and reassign partitions; elect leaders."),
    "plan": ("ottla.cli.commands.apply:plan", "Show how a cluster differs from a TOML or YAML file."),
    "produce": ("ottla.cli.commands.produce", "Send lines, JSON or CSV to a topic."),
    "profile": ("ottla.cli.commands.profile", "Manage connection profiles."),
    "query": ("ottla.cli.commands.query", "Query topics as tables, with standard SQL."),
    "quota": ("ottla.cli.commands.quota", "List, set and remove client quotas."),
    "registry": ("ottla.cli.commands.registry", "Run a schema registry for any Kafka cluster."),
    "rest": ("ottla.cli.commands.rest", "Run the REST proxy for any Kafka cluster."),
    "schema": ("ottla.cli.commands.schema", "List, register, check and delete schemas."),
    "sql": ("ottla.cli.commands.sql", "Run SQL over the topics of any Kafka cluster."),
    "start": ("ottla.cli.commands.start", "Run a broker and the platform's services."),
    "streams": ("ottla.cli.commands.streams", "Run, inspect and reset streams applications."),
    "topic": ("ottla.cli.commands.topic", "Create, list, describe, alter, trim and delete topics."),
    "txn": ("ottla.cli.commands.txn", "Inspect transactions; find hanging ones."),
    "user": ("ottla.cli.commands.user", "Manage SCRAM users; show the principal of a certificate."),
    "work": ("ottla.cli.commands.work", "Run a function for each job of a work queue."),
}


class LazyGroup(click.Group):
    """A group whose commands are modules, which are imported when a command is called, not when it is listed."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in COMMANDS:
            return None
        module, _, name = COMMANDS[cmd_name][0].partition(":")
        command: click.Command = getattr(import_module(module), name or "command")
        return command

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            from difflib import get_close_matches

            near = get_close_matches(args[0], COMMANDS, n=1)
            hint = f" Did you mean {near[0]!r}?" if near else ""
            ctx.fail(f"No such command {args[0]!r}.{hint}")
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([(name, help_text) for name, (_, help_text) in sorted(COMMANDS.items())])


@click.group(
    cls=LazyGroup,
    epilog=EXIT_CODES,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.version_option(__version__, prog_name="ottla")
def root() -> None:
    """Ottla: Apache Kafka in Python. A durable event log that every Kafka client can use.

    Run `ottla start`, then `ottla produce TOPIC` and `ottla consume TOPIC` in another terminal.
    """


def main() -> None:
    """The console script."""
    if "_OTTLA_COMPLETE" in os.environ:
        # The shell requests completions: click prints them and exits.
        root.main(prog_name="ottla")
    sys.exit(run(sys.argv[1:]))


def run(arguments: list[str]) -> int:
    """Run a command line. Turn an exception into a message on stderr and an exit code."""
    try:
        with root.make_context("ottla", arguments) as context:
            result = root.invoke(context)
        sys.stdout.flush()
    except click.exceptions.Exit as error:
        return error.exit_code
    except click.ClickException as error:
        return _show(error, arguments)
    except KeyboardInterrupt, click.Abort:
        sys.stderr.write("interrupted\n")
        return 128 + signal.SIGINT
    except BrokenPipeError:
        return _reader_gone()
    except OSError as error:
        if error.errno == errno.EPIPE:
            return _reader_gone()
        return _explain(error)
    except Exception as error:
        return _explain(error)
    return result if isinstance(result, int) else 0


def _show(error: click.ClickException, arguments: list[str]) -> int:
    """Print the fault of a command line, as for all errors. For a command without a subcommand, print its help."""
    if isinstance(error, click.exceptions.NoArgsIsHelpError):
        error.show()
        return error.exit_code
    fix = getattr(error, "fix", None)
    if fix is None and isinstance(error, click.UsageError):
        from ottla.cli.errors.suggestions import hint

        fix = hint(error, arguments)
    lines = [("error", error.format_message()), ("fix", fix)]
    context = getattr(error, "ctx", None)
    if context is not None:
        lines += [("usage", context.get_usage().removeprefix("Usage: ")), ("read", f"`{context.command_path} --help`")]
    sys.stderr.write("".join(f"{name}: {text}\n" for name, text in lines if text))
    return error.exit_code


def _explain(error: Exception) -> int:
    from ottla.cli.errors.messages import explain

    text, code = explain(error)
    if text is None:
        raise error
    sys.stderr.write(text)
    return code


def _reader_gone() -> int:
    # The interpreter flushes stdout at its end, which would fail again: replace stdout by /dev/null.
    devnull = os.open(os.devnull, os.O_WRONLY)
    os.dup2(devnull, sys.stdout.fileno())
    os.close(devnull)
    return 128 + signal.SIGPIPE
