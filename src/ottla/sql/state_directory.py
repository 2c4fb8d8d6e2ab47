"""The state directory of a standalone server whose settings name none: ``$XDG_STATE_HOME/ottla/sql/CLUSTER_ID/N``.

The ids of queries repeat among clusters, so each cluster has a directory. A server deletes the state of queries that
it does not run, so each server on a machine has one too: the first N that no other has locked.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import quote

from ottla.runtime.logging import get_logger
from ottla.streams.directories import lock_first_directory

log = get_logger(__name__)


@contextmanager
def default_state_directory(cluster_id: str | None) -> Iterator[Path | None]:
    """Hold the directory of this server. Yield None if there can be none, so that state is in temporary files."""
    with ExitStack() as stack:
        try:
            directory, lock = lock_first_directory(_of_cluster(cluster_id), 0)
        except (OSError, RuntimeError, ImportError) as error:
            log.warning(
                "no state directory: each start restores all state from the changelogs",
                reason=error,
                fix="set ksql.streams.state.dir",
            )
            directory = None
        else:
            stack.callback(os.close, lock)
        yield directory


def _of_cluster(cluster_id: str | None) -> Path:
    """Raises ``OSError``, and ``RuntimeError`` if the cluster has no id or the user no home directory."""
    if not cluster_id:
        raise RuntimeError("the cluster has no id")
    home = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    root = Path(home, "ottla", "sql").absolute()
    root.mkdir(mode=0o700, parents=True, exist_ok=True)  # The state has the rows of tables.
    return root / quote(cluster_id, safe="").replace(".", "%2E")
