"""Writes the stored state of a release into `tests/data/releases/COMMIT/SUBJECT-ENDING.tar.xz`.

    python tools/release_fixture COMMIT [SUBJECT ...]

A subject is a module of this package with a function `write(release)`. The commit's own source does its work twice: in
the archive `stopped` every process ends with SIGTERM, and in `killed` with SIGKILL. Each archive is the working
directory of a cluster of its own. The tests `test_released_*` open it with today's code and continue the work.
"""
