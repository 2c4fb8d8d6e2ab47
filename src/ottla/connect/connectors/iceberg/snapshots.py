"""Makes one snapshot of the data files that a commit adds and removes, and keeps the number of manifests small."""

from collections.abc import Mapping

from msgspec import Struct
from pyiceberg.manifest import DataFile, ManifestFile
from pyiceberg.table import Table, Transaction
from pyiceberg.table.snapshots import Operation
from pyiceberg.table.update.snapshot import _MergeAppendFiles, _OverwriteFiles


class FileChanges(Struct, frozen=True, kw_only=True):
    """The data files of one commit."""

    added: list[DataFile]
    removed: list[DataFile] = []


class _MergingOverwrite(_OverwriteFiles, _MergeAppendFiles):
    """pyiceberg's overwrite neither merges manifests nor drops those that only list earlier deletions."""

    def _existing_manifests(self) -> list[ManifestFile]:
        manifests = super()._existing_manifests()
        return [manifest for manifest in manifests if manifest.has_added_files() or manifest.has_existing_files()]


def add_snapshot(
    transaction: Transaction, table: Table, files: FileChanges, *, branch: str, summary: Mapping[str, str]
) -> None:
    """Add a snapshot to a transaction on the table."""
    if files.removed:
        snapshot: _MergeAppendFiles = _MergingOverwrite(
            Operation.OVERWRITE, transaction, table.io, branch=branch, snapshot_properties=dict(summary)
        )
    else:
        snapshot = transaction.update_snapshot(dict(summary), branch).merge_append()
    for data_file in files.removed:
        snapshot.delete_data_file(data_file)
    for data_file in files.added:
        snapshot.append_data_file(data_file)
    snapshot.commit()
