"""Reports the paths and names in the documentation that do not exist. It reads the source as text, and imports nothing.

Only a `code span` that is one path or one name is checked; fenced blocks are not.

- On every page, a path that begins with a directory of SOURCE_DIRECTORIES must exist. `ottla.x.y` must be a module, a
  name in a module, or a string of the source, such as a configuration key.
- On the pages for contributors, a path may be the end of a longer one, and omit its extension. It is checked if it has
  the extension of a source file, or begins with the name of a directory. A name with an underscore, a capital letter or
  parentheses must be a word of the source. In `Class.member`, the member must be a word of the module of that class, or
  of a base class. In `path/module.Name`, the path and the name are each checked.

In paths, `*` and placeholders in capitals (`handlers/NAME.py`) match any name.

A design chapter that a source file cites by its path must exist, and so must the heading of an anchor after the path.
The same holds for the links of the pages outside `docs/`. The strict build of the site checks those inside.
"""

from __future__ import annotations

import argparse
import fnmatch
import os
import re
import sys
from collections.abc import Iterator, Sequence
from functools import cached_property
from pathlib import Path, PurePosixPath

REPOSITORY = Path(__file__).resolve().parent.parent
SOURCE_DIRECTORIES = (
    "src",
    "tests",
    "tools",
    "bench",
    "examples",
    "docs",
    "web",
    "charts",
    "container",
    ".ci",
    ".github",
)
UNTRACKED_DIRECTORIES = frozenset({"__pycache__", "node_modules"})
CONTRIBUTOR_PAGES = (
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "docs/maintaining.md",
    "docs/internals/*",
    "docs/design/*",
    "bench/*",
    "tests/*",
)
UNCHECKED_PAGES = ("CHANGELOG.md", "docs/upgrading*")
"""These name what earlier releases had."""
SITE_PAGES = ("docs/*", "tools/performance_docs/*")
"""The pages of the site, and the template of one."""
SOURCE_SUFFIXES = (".py", ".ts", ".tsx", ".java", ".toml", ".sh", ".yml")
"""Files with these suffixes, and scripts without one, have the words that a page may name."""

FENCED_BLOCK = re.compile(r"^[ \t]*(`{3,}).*?^[ \t]*\1", re.MULTILINE | re.DOTALL)
CODE_SPAN = re.compile(r"(`+)(.+?)\1", re.DOTALL)
PATH = re.compile(r"[\w.*-]+(/[\w.*-]+)*/?")
PATH_AND_NAME = re.compile(r"([\w/]+/\w+)\.([\w.]+)")
PLACEHOLDER = re.compile(r"\b[A-Z]{2,}\b")
NAME = re.compile(r"([A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*)(\(.*\))?")
CITATION = re.compile(rb"docs/design/[a-z-]+\.md(#[\w-]+)?")
LINK = re.compile(r"\]\((?![a-z]+:)([^)#\s]*)(?:#([^)\s]+))?\)")
HEADING = re.compile(r"^#+ (.+)", re.MULTILINE)
WORD_BYTES = bytes(byte if re.match(rb"\w", bytes([byte])) else ord(" ") for byte in range(256))


class Source:
    """The files of a checkout, and the names in them."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.files = sorted(_files_of(root))
        directories = {str(parent) for file in self.files for parent in PurePosixPath(file).parents}
        self.directory_names = {directory.rpartition("/")[2] for directory in directories} - {"."}
        self.paths = {*self.files, *directories, *(os.path.splitext(file)[0] for file in self.files)}
        self.path_ends = {path.split("/", depth)[-1] for path in self.paths for depth in range(path.count("/") + 1)}

    @cached_property
    def texts(self) -> dict[str, bytes]:
        """The content of each source file."""
        wanted = [file for file in self.files if PurePosixPath(file).suffix in (*SOURCE_SUFFIXES, "")]
        return {file: (self.root / file).read_bytes() for file in wanted}

    @cached_property
    def words(self) -> set[bytes]:
        """The words of all source files, and of their paths."""
        words = _words_of(" ".join(self.files).encode())
        for text in self.texts.values():
            words |= _words_of(text)
        return words

    @cached_property
    def classes(self) -> dict[bytes, list[tuple[str, bytes]]]:
        """The file and the bases of each class with a given name."""
        classes: dict[bytes, list[tuple[str, bytes]]] = {}
        for file, text in self.texts.items():
            for name, bases in re.findall(rb"\nclass (\w+)([^:]*):", b"\n" + text):
                classes.setdefault(name, []).append((file, bases))
        return classes

    def has_name(self, name: str) -> bool:
        """Return True if each part of a dotted name is a word, and each part after a class may be its member."""
        parts = name.encode().split(b".")
        if not self.words.issuperset(parts):
            return False
        if len(parts) == 1 or parts[0] not in self.classes:
            return True
        return any(parts[1] in _words_of(self.texts[file]) for file in self._files_of_class(parts[0]))

    def has_ottla_name(self, name: str) -> bool:
        """Return True if `ottla.x.y` is a module, a name in one, or a string of the source."""
        module, *members = name.split(".")
        while members and f"src/{module}/{members[0]}" in self.paths:
            module += f"/{members.pop(0)}"
        if not members:
            return True
        text = self.texts.get(f"src/{module}.py") or self.texts.get(f"src/{module}/__init__.py", b"")
        if members[0].encode() in _words_of(text) and self.has_name(".".join(members)):
            return True
        if name.removesuffix(".NAME").encode() in self._ottla_strings:
            return True
        # A key of Kafka behind a prefix, such as `ottla.client.sasl.mechanism`.
        prefix, key = f'"{module.replace("/", ".")}."', f'"{".".join(members)}"'
        return len(members) > 1 and prefix.encode() in self._product and key.encode() in self._product

    @cached_property
    def _product(self) -> bytes:
        return b"\n".join(text for file, text in self.texts.items() if file.startswith("src/"))

    @cached_property
    def _ottla_strings(self) -> set[bytes]:
        return set(re.findall(rb"ottla(?:\.\w+)+", self._product))

    def _files_of_class(self, name: bytes) -> Iterator[str]:
        pending, seen = [name], {name}
        while pending:
            for file, bases in self.classes.get(pending.pop(), ()):
                yield file
                pending += _words_of(bases) - seen
                seen |= _words_of(bases)


def _files_of(root: Path) -> Iterator[str]:
    yield from (path.name for path in root.iterdir() if path.is_file())
    for top in SOURCE_DIRECTORIES:
        for directory, directories, names in os.walk(root / top):
            directories[:] = set(directories) - UNTRACKED_DIRECTORIES
            prefix = Path(directory).relative_to(root).as_posix()
            yield from (f"{prefix}/{name}" for name in names)


def _words_of(text: bytes) -> set[bytes]:
    return set(text.translate(WORD_BYTES).split())


def _has_path(paths: set[str], path: str) -> bool:
    path = path.rstrip("/")
    pattern = PLACEHOLDER.sub("*", path)
    return path in paths or ("*" in pattern and bool(fnmatch.filter(paths, pattern)))


def _matches(page: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch.fnmatch(page, pattern) for pattern in patterns)


def _prose_of(page: str) -> str:
    """Return a page with empty lines in place of its fenced blocks."""
    return FENCED_BLOCK.sub(lambda block: "\n" * block[0].count("\n"), page)


def spans_of(page: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and the text of each code span outside fenced blocks."""
    prose = _prose_of(page)
    line, position = 1, 0
    for span in CODE_SPAN.finditer(prose):
        line += prose.count("\n", position, span.start())
        position = span.start()
        yield line, span[2]


def is_missing(span: str, source: Source, *, for_contributors: bool) -> bool:
    """Return True if a code span is a path or a name that the source does not have."""
    member = PATH_AND_NAME.fullmatch(span)
    if member and span not in source.path_ends and f"{member[1]}.py" in source.path_ends:
        return for_contributors and not source.has_name(member[2])
    if for_contributors:
        span = span.removeprefix("../")
    first, slash, _ = span.partition("/")
    if PATH.fullmatch(span) and (slash or span.endswith(SOURCE_SUFFIXES)):
        if for_contributors:
            is_source = span.endswith(SOURCE_SUFFIXES) or first in source.directory_names
            return is_source and not _has_path(source.path_ends, span)
        return first in SOURCE_DIRECTORIES and not _has_path(source.paths, span)
    match = NAME.fullmatch(span)
    if match is None or span in source.path_ends:
        return False
    name = match[1]
    if name.startswith("ottla."):
        return not source.has_ottla_name(name)
    is_code = "_" in name or not name.islower() or match[2] is not None
    return for_contributors and is_code and not source.has_name(name)


def _anchors_of(page: Path) -> set[str]:
    headings = HEADING.findall(_prose_of(page.read_text(encoding="utf-8")))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def _dead_links(source: Source) -> Iterator[str]:
    for page in source.files:
        if not page.endswith(".md") or _matches(page, SITE_PAGES):
            continue
        file = source.root / page
        prose = _prose_of(file.read_text(encoding="utf-8"))
        for link in LINK.finditer(prose):
            path, anchor = link.groups()
            target = file.parent / path if path else file
            if not target.exists() or (anchor and target.suffix == ".md" and anchor not in _anchors_of(target)):
                line = prose.count("\n", 0, link.start()) + 1
                yield f"{page}:{line}: the link to {link[0][2:-1]} is dead"


def _missing_citations(source: Source) -> Iterator[str]:
    chapters = fnmatch.filter(source.files, "docs/design/*.md")
    targets = set(chapters)
    for chapter in chapters:
        targets.update(f"{chapter}#{anchor}" for anchor in _anchors_of(source.root / chapter))
    for file, text in source.texts.items():
        for citation in CITATION.finditer(text):
            if citation[0].decode() not in targets:
                line = text.count(b"\n", 0, citation.start()) + 1
                yield f"{file}:{line}: {citation[0].decode()} does not exist"


def problems_of(root: Path) -> list[str]:
    """Return a line for each missing path or name in the pages of a checkout, and each broken link or citation."""
    source = Source(root)
    problems = []
    for page in source.files:
        if not page.endswith(".md") or _matches(page, UNCHECKED_PAGES):
            continue
        for_contributors = _matches(page, CONTRIBUTOR_PAGES)
        for line, span in spans_of((root / page).read_text(encoding="utf-8")):
            if is_missing(span, source, for_contributors=for_contributors):
                problems.append(f"{page}:{line}: `{span}` is not in the source")
    return [*problems, *_dead_links(source), *_missing_citations(source)]


def main(arguments: Sequence[str] | None = None) -> int:
    """Print the problems. Return 1 if there are any."""
    parser = argparse.ArgumentParser(description="report the paths and names in the documentation that do not exist")
    parser.add_argument("root", nargs="?", type=Path, default=REPOSITORY, help="a checkout (default: this one)")
    problems = problems_of(parser.parse_args(arguments).root)
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
