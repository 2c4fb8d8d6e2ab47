"""The type that a `type` statement names."""

from typing import Any, TypeAliasType, get_args, get_origin


def unaliased(kind: Any) -> Any:
    """Return the value of an alias, with its type arguments in place; any other type as it is."""
    alias = get_origin(kind) or kind
    if not isinstance(alias, TypeAliasType):
        return kind
    value = alias.__value__
    given = dict(zip(alias.__type_params__, get_args(kind), strict=False))
    if given and (parameters := getattr(value, "__parameters__", ())):
        value = value[tuple(given.get(parameter, parameter) for parameter in parameters)]
    return unaliased(value)
