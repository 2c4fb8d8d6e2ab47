"""Decides where a stream resumes. The server must have everything that Kafka has, and everything after it."""

from contextlib import closing

from ottla.connect.connectors.mysql.binlog import events
from ottla.connect.connectors.mysql.binlog.gtids import Gtids, MariadbGtids, MysqlGtids, parse_gtids
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import WAIT_SECONDS
from ottla.connect.connectors.mysql.position import FIRST_EVENT, Coordinates, GapError, Landmark, Position
from ottla.connect.connectors.mysql.server import Server


def resume_point(capture: Capture, position: Position) -> Coordinates | Gtids:
    """Return what to ask the server for, to get the changes after a position. Raises ``GapError``."""
    server = capture.server
    if capture.options.ignores_gtids:
        position.gtids = None
    files = server.files()
    is_same_server = position.server in (None, server.identity)
    start = _start_by_gtids(capture, position)
    if start is None:
        if not is_same_server:
            raise GapError(f"the offset has no GTIDs and is from the server {position.server}, not {server.identity}")
        if position.coordinates.file not in files:
            raise GapError(f"the server does not have the binlog file {position.coordinates.file} any more")
    if is_same_server:
        _check_same_binlog(capture, position, files)
    else:
        _check_has_later_changes(capture, position)
    return position.coordinates if start is None else start


def read_landmark(capture: Capture, at: Coordinates) -> Landmark | None:
    """Return the landmark of the event that starts at a position, or None if none does."""
    with closing(capture.dump(0, at)) as dump:
        while not dump.has_ended:
            for event in dump.read(WAIT_SECONDS):
                # The server begins with the name of the file and its first event.
                if event.kind != events.ROTATE and (event.kind != events.FORMAT_DESCRIPTION or at.pos == FIRST_EVENT):
                    return Landmark.of(event)
    return None


def _start_by_gtids(capture: Capture, position: Position) -> Gtids | None:
    """Return the GTIDs to start after, or None if the coordinates are to be used."""
    server = capture.server
    gtids = position.gtids
    if isinstance(gtids, MysqlGtids) and server.has_gtids:
        is_followed = capture.options.gtid_sources.has_source
        purged = MysqlGtids(str(server.gtids("purged")))
        gtids.add(str(purged.of_sources(lambda source: not is_followed(source))))
        _check_executed(server, gtids.of_sources(is_followed))
        if not gtids.covers(purged):
            raise GapError(f"the server has purged the binlog up to {purged}, and the offset is at {gtids}")
        return gtids
    if isinstance(gtids, MariadbGtids) and str(gtids):
        _check_executed(server, gtids)
        if position.server != server.identity or (actual := server.gtids_at(position.coordinates)) is None:
            return gtids
        if str(actual) != str(gtids):
            raise GapError(
                f"the binlog has been replaced: {position.coordinates} is not the position of {gtids} any more"
            )
    return None


def _check_executed(server: Server, stored: Gtids) -> None:
    executed = server.executed()
    if not executed.covers(stored):
        raise GapError(f"this is another server, or one that lags: it is at '{executed}', the offset at '{stored}'")


def _check_same_binlog(capture: Capture, position: Position, files: list[str]) -> None:
    """After RESET MASTER a server uses the same file names and GTIDs again, for other transactions."""
    file = position.coordinates.file
    if Coordinates(file, 0).order > Coordinates(files[-1], 0).order:
        raise GapError(f"the binlog has been replaced: it ends before {file}")
    landmark = position.landmark
    if landmark is None or file not in files:
        return
    at = Coordinates(file, landmark.pos)
    try:
        is_same = read_landmark(capture, at) == landmark
    except GapError:
        is_same = False
    if not is_same:
        raise GapError(f"the binlog has been replaced: it has another event at {at} now")


def _check_has_later_changes(capture: Capture, position: Position) -> None:
    """Kafka may have more than the offset's GTIDs: a part of a transaction, or rows from a later snapshot."""
    server = capture.server
    begun = [name for name, counts in position.partial.items() if counts and not name.startswith("file=")]
    for text in filter(None, (*begun, *(position.snapshot_gtids or "").split(","))):
        gtids = parse_gtids(text, is_mariadb=capture.connection.is_mariadb)
        is_streamed = position.gtids is not None and position.gtids.covers(gtids)
        if not is_streamed and not server.has_logged(gtids):
            raise GapError(f"this is another server, or one that lags: it lacks {text}, whose rows Kafka has")
