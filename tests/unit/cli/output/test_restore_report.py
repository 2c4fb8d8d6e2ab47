"""The next steps that `ottla backup restore` prints."""

import pytest

from ottla.backup.restore.report import Report
from ottla.cli.output.restore_report import print_report


def report_with(*, acls: int = 0, connectors: tuple[str, ...] = ()) -> Report:
    return Report(
        directory="/srv/restored",
        moment_ms=0,
        cluster_id="new",
        source_cluster_id="old",
        topics=1,
        partitions=1,
        size=100,
        replication_factor=1,
        group_offsets=0,
        acls=acls,
        quotas=0,
        paused_connectors=connectors,
        retention_held={},
        start_options=(),
        omissions=(),
        notices=(),
    )


def test_the_advice_to_add_secure_says_how_to_keep_the_authority(capsys: pytest.CaptureFixture[str]) -> None:
    authority = pytest.importorskip("ottla.runtime.tls.authority", exc_type=ImportError)
    print_report(report_with(acls=3))
    printed = capsys.readouterr().out
    assert "add --secure" in printed
    assert f"--secure creates a new certificate authority, so clients need the new {authority.CA_FILE}." in printed
    assert f"first copy its {authority.CA_KEY_STORE} into /srv/restored." in printed
    assert printed.index("first copy") < printed.index("add --secure") < printed.index("Start the cluster")


def test_a_report_without_acls_has_no_advice_on_security(capsys: pytest.CaptureFixture[str]) -> None:
    print_report(report_with(acls=0))
    printed = capsys.readouterr().out
    assert "Start the cluster" in printed
    assert "--secure" not in printed


def test_a_report_with_connectors_says_that_their_targets_keep_later_records(
    capsys: pytest.CaptureFixture[str],
) -> None:
    print_report(report_with())
    assert "sink" not in capsys.readouterr().out
    print_report(report_with(connectors=("reports",)))
    printed = capsys.readouterr().out
    assert "keeps what was written after the restored moment" in printed
    assert printed.index("`ottla connect offsets NAME --reset`") < printed.index("resume each connector")
