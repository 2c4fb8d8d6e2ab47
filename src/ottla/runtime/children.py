"""The command line of a child process that runs one of Ottla's modules."""

import sys


def module_command(module: str, *arguments: str) -> list[str]:
    """Return the command that runs ``module`` with this interpreter.

    ``-P`` keeps the working directory off ``sys.path``, where a user's ``queue.py`` would shadow the standard library.
    """
    return [sys.executable, "-P", "-m", module, *arguments]
