"""`python -m ottla` is the command `ottla`: like the console script, it imports nothing from the working directory."""

import os
import sys


def _drop_working_directory() -> None:
    """Remove the entry that ``-m`` has put at the front of ``sys.path``, unless Ottla itself was found there."""
    package_root = os.path.dirname(os.path.dirname(__file__))
    if sys.flags.safe_path or not os.path.isdir(sys.path[0]) or not os.path.samefile(sys.path[0], os.curdir):
        return
    if sys.path[0] == package_root:
        # Child processes run with -P, and need another way to find the package.
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (package_root, os.environ.get("PYTHONPATH"))))
    else:
        del sys.path[0]


if __name__ == "__main__":
    _drop_working_directory()

    from ottla.cli.main import main

    main()
