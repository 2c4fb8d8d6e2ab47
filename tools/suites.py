"""Selects the test modules that protect what has changed since a commit, for `tools/check --changed`.

A change to a package of `PLATFORM` affects that package and those that import it, directly or not. A test module runs
if its suite declares an affected package in `SUITES`, or if it imports one, also through the harness. For example, a
change to `streams` affects `sql` too, and selects `tests/streams` but not `tests/hostile`.

When in doubt, everything is selected: for a change to `CORE`, to the harness or the dependencies, or to a file without
a rule. Each selected module has a `Relevance`, by which `budget.py` chooses those that there is time for.

As a program, this is the check that each test module has a row in `SUITES`.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from fnmatch import fnmatchcase
from functools import cached_property
from pathlib import Path

SOURCE = "src/ottla/"
PROJECT = "pyproject.toml"
SERVICES = ("registry", "connect", "sql", "console", "rest_proxy")
PLATFORM = ("cli", "backup", *SERVICES, "streams", "monitoring", "analytics", "services", "formats", "operations")
"""The packages above the client. A change to one of them needs only some suites."""
CORE = (
    "balancing", "broker", "client", "config", "groups", "keys", "masking", "metadata", "model", "net", "quorum", "re2",
    "records", "replication", "runtime", "security", "settings", "shares", "storage", "testing", "tiering",
    "transactions", "wire",
)  # fmt: skip
"""The broker, the client and what they are made of. Nearly every suite runs them."""

SUITES: Mapping[str, tuple[str, ...]] = {
    **{f"tests/unit/{package}/*": () for package in CORE},
    "tests/unit/test_*.py": PLATFORM,
    "tests/unit/backup/*": ("backup",),
    "tests/unit/cli/*": PLATFORM,
    "tests/unit/connect/*": ("connect", "registry"),
    "tests/unit/console/*": SERVICES,
    "tests/unit/formats/*": ("formats",),
    "tests/unit/monitoring/*": ("monitoring",),
    "tests/unit/monitoring/test_health.py": ("cli",),
    "tests/unit/operations/*": ("operations",),
    "tests/unit/operations/test_message_catalog.py": PLATFORM,
    "tests/unit/registry/*": ("registry",),
    "tests/unit/rest_proxy/*": ("rest_proxy",),
    "tests/unit/services/*": ("cli", *SERVICES),
    "tests/unit/sql/*": ("sql", "registry"),
    "tests/unit/streams/*": ("streams",),
    "tests/unit/testing/*": ("registry",),
    "tests/unit/testing/test_services.py": ("cli", "connect", "sql"),
    "tests/analytics/*": ("analytics", "cli", "registry"),
    "tests/chaos/*": (),
    "tests/chaos/test_backup.py": ("backup", "cli", "connect", "registry", "sql"),
    "tests/chaos/test_connect.py": ("connect", "registry"),
    "tests/chaos/test_queues.py": ("cli", "formats", "monitoring", "operations"),
    "tests/chaos/test_sql.py": ("sql",),
    "tests/chaos/test_streams.py": ("streams",),
    "tests/cli/*": ("cli", "operations", "formats"),
    "tests/cli/test_apply*.py": ("connect", "registry", "sql"),
    "tests/cli/test_backup*.py": ("backup",),
    "tests/cli/test_backup_restore_topic.py": ("registry", "sql"),
    "tests/cli/test_connect.py": ("connect",),
    "tests/cli/test_planted_secrets.py": SERVICES,
    "tests/cli/test_schemas.py": ("registry",),
    "tests/cli/test_share_groups.py": ("console",),
    "tests/cli/test_start_secure.py": SERVICES,
    "tests/cli/test_tools.py": ("monitoring",),
    "tests/client/*": (),
    "tests/cluster/*": ("cli", "operations"),
    "tests/cluster/test_backup*.py": ("backup",),
    "tests/cluster/test_containers.py": SERVICES,
    "tests/cluster/test_full_disks.py": ("connect", "sql"),
    "tests/cluster/test_start_brokers.py": ("registry",),
    "tests/cluster/test_story_with_lost_disk.py": SERVICES,
    "tests/connect/*": ("connect",),
    "tests/connect/histories/*": ("registry",),
    "tests/connect/postgres_cdc/test_backfills.py": ("registry",),
    "tests/connect/postgres_cdc/test_in_a_worker.py": ("registry",),
    "tests/connect/postgres_cdc/test_preflight.py": ("cli", "console"),
    "tests/connect/postgres_cdc/test_pipeline.py": ("registry",),
    "tests/connect/verify/*": ("cli", "registry"),
    "tests/docs/*": PLATFORM,
    "tests/fuzz/*": (),
    "tests/hostile/*": (),
    "tests/interop/*": (),
    "tests/interop/test_benches.py": PLATFORM,
    "tests/interop/test_configurations.py": ("cli",),
    "tests/interop/test_live_migration.py": ("cli", "operations"),
    "tests/interop/test_share_state.py": ("backup", "cli"),
    "tests/platform/console/*": PLATFORM,
    "tests/platform/test_access.py": ("cli", *SERVICES),
    "tests/platform/test_backup*.py": PLATFORM,
    "tests/platform/test_connect*.py": ("cli", "connect"),
    "tests/platform/test_console*.py": ("console",),
    "tests/platform/test_console.py": ("registry",),
    "tests/platform/test_console_apache_connect.py": ("cli", "sql"),
    "tests/platform/test_console_services.py": SERVICES,
    "tests/platform/test_data_contracts.py": PLATFORM,
    "tests/platform/test_data_contracts_confluent.py": ("formats", "registry"),
    "tests/platform/test_demo.py": PLATFORM,
    "tests/platform/test_erasure_in_projections.py": ("sql", "streams"),
    "tests/platform/test_kafka_streams.py": ("streams",),
    "tests/platform/test_health.py": PLATFORM,
    "tests/platform/health/*": PLATFORM,
    "tests/platform/test_metrics.py": PLATFORM,
    "tests/platform/test_missing_permissions.py": ("cli", "connect", "sql", "streams"),
    "tests/platform/test_offset_retention.py": ("connect", "sql", "streams"),
    "tests/platform/test_postgres_source.py": ("connect",),
    "tests/platform/test_registr*.py": ("cli", "registry"),
    "tests/platform/test_registry_access.py": SERVICES,
    "tests/platform/test_released_state*.py": PLATFORM,
    "tests/platform/test_rest_*.py": ("cli", "registry", "rest_proxy"),
    "tests/platform/test_keys_of_sql.py": (*PLATFORM, "analytics"),
    "tests/platform/test_round_trips.py": (*PLATFORM, "analytics"),
    "tests/platform/test_schema_readers.py": PLATFORM,
    "tests/platform/test_schema_validation*.py": ("cli", "formats", "registry"),
    "tests/platform/test_secured_*.py": PLATFORM,
    "tests/platform/test_serialisers.py": ("registry",),
    "tests/platform/test_served_versions.py": ("cli", *SERVICES),
    "tests/platform/test_single_sign_on.py": (*PLATFORM, "analytics"),
    "tests/platform/test_service_secrets.py": ("cli", *SERVICES),
    "tests/platform/test_setting_secrets.py": ("cli", *SERVICES),
    "tests/platform/test_sql*.py": ("cli", "sql", "registry"),
    "tests/platform/test_sql_rest.py": ("connect",),
    "tests/platform/test_start.py": PLATFORM,
    "tests/platform/test_streams*.py": ("streams",),
    "tests/platform/test_streams_event_time.py": ("cli",),
    "tests/platform/test_streams_event_time_kills.py": ("sql",),
    "tests/platform/test_streams_partitioning.py": ("cli", "sql"),
    "tests/platform/test_tour.py": PLATFORM,
    "tests/platform/test_worker_pool.py": ("connect", "sql"),
    "tests/scenarios/*": PLATFORM,
    "tests/simulation/*": (),
    "tests/streams/*": ("streams",),
}
"""The packages of `PLATFORM` that test modules protect. All matching rows count; an empty row protects only `CORE`."""

CORE_SUITES: Mapping[str, tuple[str, ...]] = {
    "tests/unit/broker/*": (
        "config", "groups", "keys", "metadata", "net", "quorum", "replication", "security", "shares", "storage",
        "tiering", "transactions",
    ),
    "tests/chaos/test_disk*.py": ("storage",),
    "tests/chaos/test_power.py": ("storage",),
    "tests/chaos/test_runs.py": ("broker", "replication", "transactions"),
    "tests/chaos/test_tiered.py": ("tiering",),
    "tests/client/history/*": ("keys",),
    "tests/cluster/test_balancer.py": ("balancing",),
    "tests/cluster/test_failover.py": ("broker", "metadata", "quorum", "replication"),
    "tests/fuzz/*": ("records", "wire"),
    "tests/hostile/*": ("broker", "net", "wire"),
    "tests/interop/test_a[cu]*.py": ("security",),
    "tests/interop/test_config*.py": ("config",),
    "tests/interop/test_confluent_kafka.py": ("broker", "net", "records", "wire"),
    "tests/interop/test_differential.py": ("broker", "groups", "transactions", "wire"),
    "tests/interop/test_interchange.py": ("records", "storage"),
    "tests/interop/test_regex.py": ("re2",),
    "tests/*_groups.py": ("groups",),
    "tests/*/test_share*.py": ("shares",),
    "tests/*transaction*.py": ("transactions",),
    "tests/*_secrets.py": ("masking", "settings"),
    "tests/simulation/*": ("broker", "metadata", "quorum", "replication", "runtime", "storage"),
}  # fmt: skip
"""The test modules that are most likely to find a fault in a package of `CORE`. These rows only affect the order."""

EVERYTHING = (
    *(f"{SOURCE}{package}/*" for package in CORE),
    f"{SOURCE}__*.py",
    f"{SOURCE}py.typed",
    # Every node of a test is started by this code.
    f"{SOURCE}cli/launch/*",
    f"{SOURCE}cli/commands/start.py",
    f"{SOURCE}cli/main.py",
    "tests/conftest.py",
    "tests/harness/*",
    "tests/data/golden/*",
    "tests/data/legacy/*",
    "tests/data/records/*",
    "tools/oracle.py",
    "hatch_build.py",
    PROJECT,
)
"""The files whose change selects all tests."""

READERS: Mapping[str, tuple[str, ...]] = {
    "docs/*": ("tests/docs/*",),
    "docs/reference/configuration.md": ("tests/unit/cli/commands/test_commands.py",),
    "docs/reference/registry.md": ("tests/platform/test_schema_validation.py",),
    "docs/connect/jdbc-*": ("tests/connect/jdbc/test_pages.py",),
    "docs/reference/metrics.md": ("tests/platform/test_metrics.py",),
    "docs/reference/broker.md": ("tests/interop/test_differential.py",),
    "docs/connect/iceberg.md": ("tests/connect/iceberg/test_iceberg_changes.py",),
    "docs/reference/change-data-capture.md": ("tests/connect/postgres_cdc/test_publications.py",),
    "docs/start/tour.md": ("tests/platform/test_tour.py", "tests/cluster/test_story_with_lost_disk.py"),
    "README.md": ("tests/docs/*", "tests/unit/test_published_docs.py"),
    "examples/*": ("tests/docs/*",),
    "examples/shop/*": ("tests/scenarios/test_shop.py",),
    "mkdocs.yml": ("tests/docs/*",),
    "bench/*": ("tests/interop/test_benches.py",),
    "web/*": ("tests/platform/console/*", "tests/platform/test_console*.py"),
    "Dockerfile": ("tests/cluster/test_chart.py", "tests/cluster/test_containers.py"),
    "charts/*": ("tests/cluster/test_chart.py", "tests/unit/test_release_tag.py"),
    "container/*": ("tests/cluster/test_containers.py",),
    "tests/data/compose/*": ("tests/cluster/test_containers.py",),
    "compose.yaml": ("tests/cluster/test_containers.py",),
    "tests/data/configurations/*": ("tests/interop/test_configurations.py", "tests/unit/cli/test_migration.py"),
    "tests/data/durations.txt": ("tests/unit/test_budget.py",),
    "tests/data/releases/*": ("tests/*/test_released_*.py", "tests/unit/test_public_api.py"),
    "tests/data/sql/*": ("tests/unit/sql/*", "tests/platform/test_sql*.py"),
    "tests/scenarios/*.txt": ("tests/unit/groups/*", "tests/unit/quorum/*", "tests/unit/transactions/*"),
    "tests/unit/sql/cases/*": ("tests/platform/test_sql_cases.py",),
    "tools/*": ("tests/unit/test_*.py",),
    "tools/site_search.*": ("tests/docs/test_search.py",),
    "tools/release_fixture*": ("tests/*/test_released_*.py",),
    "tools/messages/*": ("tests/unit/wire/*",),
    # The static checks cover these, or nothing does.
    **dict.fromkeys(("ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "LICENSE"), ()),
    **dict.fromkeys((".ci/*", ".github/*", ".dockerignore", ".gitattributes", ".gitignore", ".importlinter"), ()),
}
"""The test modules that read files other than Python modules."""

_COMMAND = {"harness.clusters.ottla", "harness.clusters.ottla_command"}
"""A module that imports one of these runs the `ottla` command, which counts as importing `cli`."""
_COMMON_WORDS = frozenset({"src", "ottla", "test", "unit", "doc", "init", "py", "md", "txt"})
_RECORDING = re.compile(r"tests/data/recordings/(.+)\.json\.xz")
# Text, not syntax trees: it is quicker, and finds the imports of programs that a test has in a string.
_IMPORT = re.compile(r"^[ \t]*(?:import ([\w.]+)|from ([\w.]+) import (\([^)]*\)|.*))", re.MULTILINE)


class Rank(IntEnum):
    """How a test module relates to a change, the closest relation first."""

    CHANGED = 0
    """The module or its recording has changed."""
    OWN = 1
    """It has unit tests of a changed package."""
    IMPORTER = 2
    """It imports a changed module, or uses a changed file of the tests or tools."""
    PROTECTOR = 3
    """Its suite has the name of a changed package or declares it, or it reads another changed file."""
    OTHER = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Relevance:
    """How likely a test module is to find a fault in a change."""

    rank: Rank
    # The words that its path shares with a changed path. They put `tests/connect/jdbc` first for the JDBC connector.
    shared_words: int = 0


@dataclass(slots=True, kw_only=True)
class Selection:
    """The test modules that protect a change, and one line for each reason."""

    everything: bool = False
    modules: set[str] = field(default_factory=set)
    reasons: list[str] = field(default_factory=list)
    changed: frozenset[str] = frozenset()


class Tree:
    """The Python modules of a repository and their imports. All paths are relative to its root."""

    def __init__(self, root: Path) -> None:
        self._root = root
        files = [*root.glob("tests/**/*.py"), *root.glob("tools/**/*.py")]
        paths = {file.relative_to(root).as_posix() for file in files}
        self.tests = sorted(path for path in paths if _is_test(path))
        self._names = {path: _names_imported_by(root / path) for path in paths}
        imports = {path: _targets_of(names) for path, names in self._names.items()}
        self._needs = {test: _reachable([test], imports) for test in self.tests}

    def select(self, changed: Iterable[str]) -> Selection:
        """Return the tests that protect the changed files."""
        selection = Selection(changed=frozenset(changed))
        causes: dict[str, set[str]] = {}
        packages: set[str] = set()
        for path in sorted(selection.changed):
            package = _package_of(path)
            if _matches(path, EVERYTHING):
                return self.select_everything(f"{path}: every suite depends on it", selection.changed)
            if package in PLATFORM:
                packages.add(package)
            elif (tests := self.tests_of_file(path)) is not None:
                causes[path] = tests
            else:
                return self.select_everything(f"{path}: no rule in tools/suites.py covers it", selection.changed)
        for package in sorted(packages):
            affected = self.affected_by(package)
            importers = sorted(affected - {package})
            cause = f"{SOURCE}{package}" + (f", and so {', '.join(importers)}" if importers else "")
            causes[cause] = self._tests_of_packages(affected)
        for cause, tests in causes.items():
            selection.modules |= tests
            selection.reasons.append(f"{cause}: {len(tests)} test module{'' if len(tests) == 1 else 's'}")
        if causes:
            # A module without a row could protect anything.
            for test in self.undeclared_tests():
                selection.modules.add(test)
                selection.reasons.append(
                    f"{test}: always selected, because SUITES in tools/suites.py has no row for it"
                )
        return selection

    def select_everything(self, reason: str, changed: frozenset[str] = frozenset()) -> Selection:
        """Return the selection of all tests."""
        return Selection(everything=True, modules=set(self.tests), reasons=[reason], changed=changed)

    def relevance(self, selection: Selection) -> dict[str, Relevance]:
        """Return the relevance of each selected module."""
        related = self._related_tests(selection.changed)
        changed_words = {_words_of(path) for path in selection.changed}
        relevance = {}
        for test in selection.modules:
            rank = min((rank for rank, tests in related.items() if test in tests), default=Rank.OTHER)
            words = _words_of(test)
            shared_words = max((len(words & other) for other in changed_words), default=0)
            relevance[test] = Relevance(rank=rank, shared_words=shared_words)
        return relevance

    def affected_by(self, package: str) -> set[str]:
        """Return a package of `PLATFORM` and those that import it.

        `cli` is not among them: it imports a service only for the commands of that service, whose suites declare it.
        """
        return _reachable([package], self._importers)

    def tests_of_file(self, path: str) -> set[str] | None:
        """Return the tests that depend on a file outside the source, or None if no rule covers it."""
        path = _owner_of(path)
        rules = [readers for pattern, readers in READERS.items() if fnmatchcase(path, pattern)]
        if _is_test(path):
            rules.append((path,))
        elif path.startswith("tests/") and not path.startswith("tests/data/"):
            rules.append((f"{_suite_of(path)}/*",))  # A conftest, a helper or data.
        if not rules:
            return None
        patterns = [pattern for rule in rules for pattern in rule]
        return {test for test in self.tests if _matches(test, patterns) or path in self._needs[test]}

    def undeclared_tests(self) -> list[str]:
        """Return the test modules that no row of `SUITES` matches."""
        return [test for test in self.tests if not _matches(test, SUITES)]

    def shortest_paths(self, modules: set[str]) -> list[str]:
        """Return the modules, with a directory in place of its modules where all of them are included."""
        partial = {parent for test in self.tests if test not in modules for parent in Path(test).parents}
        paths = set()
        for module in map(Path, modules):
            whole = [parent for parent in module.parents[:-1] if parent not in partial]
            paths.add((whole[-1] if whole else module).as_posix())
        return sorted(paths)

    @cached_property
    def _importers(self) -> dict[str, set[str]]:
        importers: dict[str, set[str]] = {}
        for importer in set(PLATFORM) - {"cli"}:
            for file in (self._root / SOURCE / importer).rglob("*.py"):
                for imported in _targets_of(_names_imported_by(file)):
                    importers.setdefault(imported, set()).add(importer)
        return importers

    def _related_tests(self, changed: frozenset[str]) -> dict[Rank, set[str]]:
        sources = {path for path in changed if path.startswith(SOURCE)}
        packages = {_package_of(path) for path in sources}
        names = {path.removeprefix("src/").removesuffix(".py").removesuffix("/__init__") for path in sources}
        names = {name.replace("/", ".") for name in names}
        own = [f"tests/unit/{package}/*" for package in packages]
        protectors = [f"tests/{package}/*" for package in packages]
        for table in (SUITES, CORE_SUITES):
            protectors += [pattern for pattern, protected in table.items() if packages.intersection(protected)]
        related = {
            Rank.CHANGED: {_owner_of(path) for path in changed},
            Rank.OWN: {test for test in self.tests if _matches(test, own)},
            Rank.IMPORTER: {test for test in self.tests if names & self._names[test]},
            Rank.PROTECTOR: {test for test in self.tests if _matches(test, protectors)},
        }
        for path in changed - sources:
            rank = Rank.IMPORTER if path.startswith(("tests/", "tools/")) else Rank.PROTECTOR
            related[rank] |= self.tests_of_file(path) or set()
        return related

    def _tests_of_packages(self, packages: set[str]) -> set[str]:
        patterns = [pattern for pattern, protected in SUITES.items() if packages.intersection(protected)]
        return {test for test in self.tests if _matches(test, patterns) or packages & self._needs[test]}


def select_since(tree: Tree, root: Path, base: str) -> Selection:
    """Return the tests for all changes since the branch left `base`, with uncommitted and untracked files."""
    try:
        commit = _git(root, "merge-base", "--end-of-options", base, "HEAD").strip()
        listed = _git(root, "diff", "--name-only", "--no-renames", "-z", commit)
        listed += _git(root, "ls-files", "--others", "--exclude-standard", "-z")
    except OSError, subprocess.CalledProcessError:
        return tree.select_everything(f"{base}: Git finds no commit that it has in common with HEAD")
    changed = set(listed.split("\0")) - {""}
    reasons = [f"files changed since {base} ({commit[:8]}): {len(changed)}"]
    if PROJECT in changed and _project_only_gained_extras(root, commit):
        changed.remove(PROJECT)
        reasons.append(f"{PROJECT}: no test modules, because nothing changed but additions to the extras")
    selection = tree.select(changed)
    selection.reasons[:0] = reasons
    return selection


def only_adds_to_extras(before: str, after: str) -> bool:
    """Return True if two texts of `pyproject.toml` differ only in new extras and new requirements of extras."""
    old = tomllib.loads(before)
    new = tomllib.loads(after)
    old_extras = old.get("project", {}).pop("optional-dependencies", {})
    new_extras = new.get("project", {}).pop("optional-dependencies", {})
    return old == new and all(set(old_extras[extra]) <= set(new_extras.get(extra, ())) for extra in old_extras)


def _project_only_gained_extras(root: Path, commit: str) -> bool:
    try:
        before = _git(root, "show", f"{commit}:{PROJECT}")
        return only_adds_to_extras(before, (root / PROJECT).read_text(encoding="utf-8"))
    except OSError, subprocess.CalledProcessError, tomllib.TOMLDecodeError:
        return False


def _git(root: Path, *arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=True).stdout


def _names_imported_by(file: Path) -> set[str]:
    """Return the dotted names of the modules and members that a file imports."""
    names = set()
    for module, origin, members in _IMPORT.findall(file.read_text(encoding="utf-8")):
        names.add(module or origin)
        names.update(f"{origin}.{member}" for member in re.findall(r"\w+", members))
    return names


def _targets_of(names: set[str]) -> set[str]:
    """Return what dotted names refer to: the names of Ottla's packages, and the paths of modules of tests and tools."""
    found = {name.split(".")[1] for name in names if name.startswith("ottla.")}
    if names & _COMMAND:
        found.add("cli")
    for name in names:
        stem = name.removeprefix("tests.").replace(".", "/")
        # Also paths that do not exist: a module that imports a deleted file has to run.
        found |= {f"{top}/{stem}{end}" for top in ("tests", "tools") for end in (".py", "/__init__.py")}
    return found


def _reachable(start: Iterable[str], edges: Mapping[str, set[str]]) -> set[str]:
    reached = set(start)
    pending = list(reached)
    while pending:
        new = edges.get(pending.pop(), set()) - reached
        reached |= new
        pending += new
    return reached


def _matches(path: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(path, pattern) for pattern in patterns)


def _is_test(path: str) -> bool:
    return path.startswith("tests/") and fnmatchcase(Path(path).name, "test_*.py")


def _owner_of(path: str) -> str:
    """Return the test module of a recording, and any other path unchanged."""
    recording = _RECORDING.fullmatch(path)
    return f"tests/{recording[1]}.py" if recording else path


def _words_of(path: str) -> frozenset[str]:
    return frozenset(word.removesuffix("s") for word in re.findall(r"[a-z0-9]+", path)) - _COMMON_WORDS


def _package_of(path: str) -> str | None:
    return path.removeprefix(SOURCE).partition("/")[0] if path.startswith(SOURCE) else None


def _suite_of(path: str) -> str:
    """Return the directory of a file's suite: `tests/chaos`, but `tests/unit/sql` and `tests/connect/jdbc`."""
    directories = Path(path).parent.parts
    depth = 3 if directories[1:2] in (("unit",), ("connect",)) else 2
    return "/".join(directories[:depth])


def main() -> int:
    """Print the test modules without a row. Return 1 if there are any."""
    undeclared = Tree(Path(__file__).resolve().parent.parent).undeclared_tests()
    for test in undeclared:
        print(f"{test}: add a row with the packages that it protects to SUITES in tools/suites.py")
    return 1 if undeclared else 0


if __name__ == "__main__":
    sys.exit(main())
