"""The statements that the gateway runs itself: transactions, variables, cursors, prepared statements and COPY."""

import re
from typing import Final, Literal

from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.copy import Copy, parse_copy
from ottla.analytics.postgres.statements.tokens import Token, text_of


class Control(Struct, frozen=True):
    """A command with at most one name. None stands for ALL."""

    action: Literal[
        "BEGIN",
        "COMMIT",
        "ROLLBACK",
        "SAVEPOINT",
        "RELEASE",
        "RESET",
        "DEALLOCATE",
        "CLOSE CURSOR",
        "DISCARD ALL",
        "UNLISTEN",
        "SET",
    ]
    name: str | None = None


class Set(Struct, frozen=True):
    """SET. A value of None is DEFAULT."""

    name: str
    value: str | None
    local: bool


class Show(Struct, frozen=True):
    """SHOW of a variable, or of ``all``."""

    name: str


class Declare(Struct, frozen=True):
    """DECLARE of a cursor."""

    name: str
    query_start: int
    """The index of the query's first token."""


class Fetch(Struct, frozen=True):
    """FETCH. A count of None is ALL."""

    name: str
    count: int | None


Command = Control | Set | Show | Declare | Fetch | Copy

_TRANSACTION_MODES: Final = re.compile(
    r"(?:(?:isolation level read (?:un)?committed|read only|(?:not )?deferrable|,) ?)*"
)
_SPELLED_OUT: Final = {
    "time zone": "timezone",
    "transaction isolation level": "transaction_isolation",
    "session authorization": "session_authorization",
}


def parse_command(tokens: list[Token]) -> Command | None:
    """Return the command, or None for a statement that is for DuckDB."""
    words = [token.word for token in tokens]
    match words:
        case ["begin" | "start" | "commit" | "end" | "rollback" | "abort" | "savepoint" | "release", *_]:
            return _transaction_command(tokens)
        case ["set", *_]:
            return _set(tokens[1:], local=False)
        case ["reset", _, *_]:
            return Control("RESET", _name(tokens[-1]) and _variable(tokens[1:]))
        case ["show", _, *_] if "tables" not in words:
            return Show(_variable(tokens[1:]))
        case ["deallocate", _] | ["deallocate", "prepare", _]:
            return Control("DEALLOCATE", _name(tokens[-1]))
        case ["close", _]:
            return Control("CLOSE CURSOR", _name(tokens[-1]))
        case ["discard", "all"]:
            return Control("DISCARD ALL")
        case ["unlisten", _]:
            return Control("UNLISTEN")
        case ["declare" | "fetch", _, *_]:
            return _cursor_command(tokens)
        case ["copy", *_]:
            return parse_copy(tokens)
        case ["move" | "listen" | "notify" | "discard" | "prepare" | "execute", *_]:
            raise _unsupported(tokens)
    return None


def _transaction_command(tokens: list[Token]) -> Control:
    words = [token.word for token in tokens]
    if words[1:2] in (["work"], ["transaction"]):
        del words[1]
    match words:
        case ["begin" | "start", *modes]:
            _check_modes(modes)
            return Control("BEGIN")
        case ["commit" | "end"]:
            return Control("COMMIT")
        case ["rollback" | "abort"]:
            return Control("ROLLBACK")
        case ["rollback", "to", _] | ["rollback", "to", "savepoint", _]:
            return Control("ROLLBACK", tokens[-1].value)
        case ["savepoint", _]:
            return Control("SAVEPOINT", tokens[-1].value)
        case ["release", _] | ["release", "savepoint", _]:
            return Control("RELEASE", tokens[-1].value)
    raise _unsupported(tokens)


def _check_modes(words: list[str]) -> None:
    modes = " ".join(words)
    if not _TRANSACTION_MODES.fullmatch(modes):
        hint = "Transactions are READ ONLY and READ COMMITTED: each statement reads up to its own end offsets."
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, f"{modes.upper()} is not supported", hint=hint)


def _set(tokens: list[Token], *, local: bool) -> Set | Control:
    match [token.word for token in tokens]:
        case ["transaction", *modes] | ["session", "characteristics", "as", "transaction", *modes]:
            _check_modes(modes)
            return Control("SET")
        case ["session" | "local" as scope, *_]:
            return _set(tokens[1:], local=scope == "local")
        case ["time", "zone", "local" | "default"]:
            return Set("timezone", None, local)
        case ["time", "zone", _]:
            return Set("timezone", tokens[-1].value, local)
        case ["role", _]:
            return Set("role", None if tokens[1].word == "default" else tokens[1].value, local)
        case ["schema", _]:
            return Set("search_path", tokens[1].value, local)
        case ["names", _]:
            return Set("client_encoding", tokens[-1].value, local)
        case [_, "to" | "=", "default"]:
            return Set(tokens[0].value, None, local)
        case [_, "to" | "=", _, *_]:
            return Set(tokens[0].value, "".join(token.value for token in tokens[2:]), local)
    raise _unsupported([Token("SET "), *tokens])


def _name(token: Token) -> str | None:
    return None if token.word == "all" else token.value


def _variable(tokens: list[Token]) -> str:
    name = " ".join(token.value for token in tokens)
    return _SPELLED_OUT.get(name, name)


def _cursor_command(tokens: list[Token]) -> Declare | Fetch:
    words = [token.word for token in tokens]
    if words[0] == "declare" and "for" in words[:-1]:
        end = words.index("for")
        if re.fullmatch(r"(no scroll )?cursor( without hold)?", " ".join(words[2:end])):
            return Declare(tokens[1].value, end + 1)
    match [word for word in words[:-1] if word not in ("forward", "from", "in")]:
        case ["fetch"] | ["fetch", "next"]:
            return Fetch(tokens[-1].value, 1)
        case ["fetch", "all"]:
            return Fetch(tokens[-1].value, None)
        case ["fetch", count] if count.isdecimal() and int(count) > 0:
            return Fetch(tokens[-1].value, int(count))
    raise _unsupported(tokens)


def _unsupported(tokens: list[Token]) -> PostgresError:
    return PostgresError(SqlState.FEATURE_NOT_SUPPORTED, f"not supported: {text_of(tokens[:8]).strip()}")
