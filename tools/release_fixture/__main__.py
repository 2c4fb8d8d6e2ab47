"""The command line. It exports a commit's source, and runs the subjects with that as `ottla`."""

from __future__ import annotations

import argparse
import importlib
import io
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
SUBJECTS = (
    "services",
    "streams",
    "sql",
    "broker",
    "connectors",
    "change_capture",
    "fingerprints",
    "event_time",
    "shares",
    "key_index",
    "backup",
)


def main() -> None:
    """Write the archives that the commit on the command line does not have yet."""
    parser = argparse.ArgumentParser(description="Write the stored state of a release as test fixtures.")
    parser.add_argument("commit", help="the commit or tag of the release")
    parser.add_argument("subjects", nargs="*", metavar="SUBJECT", help=f"of {', '.join(SUBJECTS)}; by default all")
    options = parser.parse_args()
    if unknown := sorted(set(options.subjects) - set(SUBJECTS)):
        parser.error(f"unknown subjects: {', '.join(unknown)}")
    with tempfile.TemporaryDirectory(prefix="ottla-release-") as temporary:
        root = Path(temporary)
        exported = subprocess.check_output(["git", "archive", options.commit, "src"], cwd=REPOSITORY)
        with tarfile.open(fileobj=io.BytesIO(exported)) as tar:
            tar.extractall(root, filter="data")
        # The first entry is this directory, whose modules must not hide others of the same name.
        sys.path[:1] = [str(root / "src"), str(REPOSITORY / "tools"), str(REPOSITORY / "tests")]
        for subject in options.subjects or SUBJECTS:
            write_archives(options.commit, subject, root)


def write_archives(commit: str, subject: str, root: Path) -> None:
    """Run a subject once for each ending. An archive that exists is kept."""
    # These import `ottla`, which has to be the release's by then.
    from release_fixture.archives import ARCHIVES, ENDINGS, pack  # noqa: PLC0415
    from release_fixture.release import Release  # noqa: PLC0415

    for ending in ENDINGS:
        archive = ARCHIVES / commit / f"{subject}-{ending}.tar.xz"
        if archive.exists():
            print(f"kept  {archive.relative_to(REPOSITORY)}")
            continue
        directory = root / f"{subject}-{ending}"
        directory.mkdir()
        release = Release(root / "src", directory, is_killed=ending == "killed")
        importlib.import_module(f"release_fixture.{subject}").write(release)
        pack(directory, archive, private=(root, REPOSITORY, Path(sys.prefix)))
        print(f"wrote {archive.relative_to(REPOSITORY)}, {archive.stat().st_size // 1000} kB")


if __name__ == "__main__":
    main()
