"""What a log knows of its running compaction."""

from collections.abc import Callable


class Cleaning:
    """A cleaning (compaction) of a log that has begun. It is aborted if the log is truncated, moved or closed."""

    def __init__(self, on_aborted: Callable[[], None]) -> None:
        self.aborted = False
        self._on_aborted = on_aborted

    def abort(self) -> None:
        if not self.aborted:
            self.aborted = True
            self._on_aborted()
