"""`ottla sql`: a prompt and scripts for an SQL server, and the server for any Kafka cluster."""

import sys
from typing import Any

import click

from ottla.cli.options import HELP_NAMES, output_option
from ottla.cli.serving import SERVICES
from ottla.cli.standalone import start_command


@click.group(name="sql", invoke_without_command=True, context_settings=HELP_NAMES)
@click.option(
    "--server",
    metavar="URL",
    envvar="OTTLA_SQL_SERVER",
    default=f"http://127.0.0.1:{SERVICES['sql'].port}",
    show_default=True,
    show_envvar=True,
    help="The SQL server to speak to; ksqlDB's do too.",
)
@click.option("-e", "--execute", "texts", metavar="STATEMENTS", multiple=True, help="Run these and exit; repeatable.")
@output_option(list[dict[str, Any]])
@click.pass_context
def command(ctx: click.Context, server: str, texts: tuple[str, ...], output: str) -> None:
    """SQL over topics, with ksqlDB's API.

    Without a command this is a prompt. Statements of -e or of standard input are run one after the other, until one
    fails.
    """
    if ctx.invoked_subcommand is not None:
        if texts:
            ctx.fail(f"-e runs statements on a server: leave out {ctx.invoked_subcommand!r}")
        return
    from ottla.cli.sql_client import SqlClient
    from ottla.cli.sql_session import Session, interactive, run_prompt, run_script

    client = SqlClient(server)
    session = Session(client, output)
    if texts:
        run_script(session, "\n".join(texts))
    elif interactive():
        run_prompt(session, client)
    else:
        run_script(session, sys.stdin.read())


command.add_command(start_command("sql"))
