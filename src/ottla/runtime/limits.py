"""Limits that the operating system sets for this process."""

import resource
from typing import Final

from ottla.runtime.logging import get_logger

log = get_logger(__name__)

OPEN_FILES_ANYWHERE: Final = 10_240
"""The most that macOS accepts if the hard limit is "unlimited"."""


def raise_open_files_limit() -> int:
    """Raise the limit of open files to the hard limit, as the Java runtime does; return the new limit.

    Every partition keeps its active segment open, so the usual limit of 1,024 is too low for a thousand partitions.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == hard:
        return hard
    for wanted in (hard, OPEN_FILES_ANYWHERE):
        if wanted != hard and wanted <= soft:
            break
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError) as error:
            reason = error
        else:
            return wanted
    log.warning("open files stay limited", limit=soft, reason=reason)
    return soft
