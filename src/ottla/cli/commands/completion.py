"""`ottla completion`: the script with which a shell completes commands, options, topics and groups."""

from typing import Final

import click

from ottla.cli.options import HELP_NAMES

WHERE: Final = {
    "bash": '~/.bashrc:  eval "$(ottla completion bash)"',
    "zsh": '~/.zshrc:  eval "$(ottla completion zsh)"',
    "fish": "~/.config/fish/completions/ottla.fish:  ottla completion fish | source",
}


@click.command(
    name="completion",
    context_settings=HELP_NAMES,
    epilog="Add to " + "; ".join(WHERE.values()),
)
@click.argument("shell", type=click.Choice(list(WHERE)))
def command(shell: str) -> None:
    """Print the completion script for SHELL. Topic and group names are completed from the cluster."""
    from click.shell_completion import get_completion_class

    from ottla.cli.main import root

    completion = get_completion_class(shell)
    assert completion is not None
    script = completion(root, {}, "ottla", "_OTTLA_COMPLETE")
    # Not `source()`: for bash it checks the version of the local shell, but the script may be for another machine.
    click.echo(script.source_template % script.source_vars())
