"""Finds the messages and enums that the names in a `.proto` file stand for, in it and in what it imports."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property

from msgspec import Struct

from ottla.formats.proto.known import file_declaring, known_file
from ottla.formats.proto.schema import Enum, Field, Files, Message, ProtoError, ProtoFile, qualified


class Declared(Struct, frozen=True, eq=False):
    """A message or an enum, and where it is declared."""

    name: str
    """The full name, without a dot in front."""
    type: Message | Enum
    file: ProtoFile
    origin: str
    """The name under which the file is imported; empty for the file itself."""

    @property
    def local_name(self) -> str:
        """The name without that of the package."""
        return self.name.removeprefix(f"{self.file.package}.") if self.file.package else self.name


class Extension(Struct, frozen=True, eq=False):
    """A field that is added to a message, and where it is declared."""

    name: str
    """The full name, without a dot in front."""
    field: Field
    scope: str
    origin: str
    target: str
    """The full name of the extended message; empty if that is not defined."""


class Names:
    """The types that a file can name. Imports that are neither among ``files`` nor known are left out."""

    def __init__(self, file: ProtoFile, files: Files | None = None) -> None:
        self.file = file
        self.files: dict[str, ProtoFile] = {}
        """The imported files by name; what is imported comes before the importing file."""
        self.missing: list[str] = []
        self._types: dict[str, Declared] = {}
        given = files or {}
        self._import([*file.imports, *file.public_imports, *given], given)
        for origin, one in (*self.files.items(), ("", file)):
            for declared in declared_types(one, origin):
                self._types[declared.name] = declared

    def find(self, name: str, scope: str) -> Declared:
        """Return the type that ``name`` stands for within ``scope``, the full name of a message or a package. Raises
        ``ProtoError``."""
        found = self.get(name, scope)
        if found is not None:
            return found
        plain = name.removeprefix(".")
        if known := file_declaring(plain):
            reason = f'import "{known}" declares it'
        elif self.missing:
            reason = f"these imports are not among the references: {', '.join(self.missing)}"
        else:
            reason = "neither this file nor an imported one declares it"
        raise ProtoError(f"type {plain!r}, named in {scope or 'the file'!r}, is not defined: {reason}")

    def get(self, name: str, scope: str) -> Declared | None:
        """Return the type that a name stands for, or None."""
        return _look_up(self._types, name, scope)

    def extension(self, name: str, scope: str) -> Extension | None:
        """Return the extension that a name stands for, or None."""
        return _look_up(self._extensions, name, scope)

    def extensions_of(self, message: str) -> Sequence[Extension]:
        """Return the extensions of the message with a full name, in the order of ``files``."""
        return self._extensions_by_target.get(message, ())

    @property
    def has_extensions(self) -> bool:
        return bool(self._extensions)

    def map_entry(self, field: Field, scope: str) -> Message | None:
        """Return the message of a map that is declared as in a descriptor: as a list of messages of key and value."""
        found = None if field.is_map else self.get(field.type, scope)
        if found is None or not isinstance(found.type, Message) or not found.type.is_map_entry:
            return None
        return found.type if len(found.type.fields) == 2 else None

    def _import(self, names: Sequence[str], given: Files) -> None:
        """Add files depth first. A chain of imports may be longer than Python's stack is deep."""
        seen = {""}
        stack: list[tuple[str, ProtoFile | None]] = [(name, None) for name in reversed(names)]
        while stack:
            name, finished = stack.pop()
            if finished is not None:
                self.files[name] = finished
            elif name not in seen:
                seen.add(name)
                file = given.get(name) or known_file(name)
                if file is None:
                    self.missing.append(name)
                else:
                    stack.append((name, file))
                    stack += [(imported, None) for imported in reversed((*file.imports, *file.public_imports))]

    @cached_property
    def _extensions(self) -> Mapping[str, Extension]:
        extensions = {}
        for origin, file in (*self.files.items(), ("", self.file)):
            scopes = [(file.package, file.extends)]
            scopes += [
                (declared.name, declared.type.extends)
                for declared in declared_types(file, origin)
                if isinstance(declared.type, Message)
            ]
            for scope, extend in ((scope, extend) for scope, extends in scopes for extend in extends):
                target = self.get(extend.type, scope)
                for field in extend.fields:
                    name = qualified(scope, field.name)
                    extensions[name] = Extension(name, field, scope, origin, "" if target is None else target.name)
        return extensions

    @cached_property
    def _extensions_by_target(self) -> Mapping[str, Sequence[Extension]]:
        targets: dict[str, list[Extension]] = {}
        for extension in self._extensions.values():
            targets.setdefault(extension.target, []).append(extension)
        return targets


def declared_types(file: ProtoFile, origin: str) -> Iterator[Declared]:
    """Yield all messages and enums of a file, the nested ones too."""
    prefix = f"{file.package}." if file.package else ""
    waiting: list[tuple[str, Message]] = [(prefix + one.name, one) for one in file.inner][::-1]
    yield from (Declared(prefix + one.name, one, file, origin) for one in file.enums)
    while waiting:
        name, message = waiting.pop()
        yield Declared(name, message, file, origin)
        yield from (Declared(f"{name}.{one.name}", one, file, origin) for one in message.enums)
        waiting += reversed([(f"{name}.{one.name}", one) for one in message.inner])


def _look_up[T](symbols: Mapping[str, T], name: str, scope: str) -> T | None:
    """Return the symbol that a name stands for, searching from the innermost scope outwards."""
    if name.startswith("."):
        return symbols.get(name[1:])
    while scope:
        if (found := symbols.get(f"{scope}.{name}")) is not None:
            return found
        scope = scope.rpartition(".")[0]
    return symbols.get(name)
