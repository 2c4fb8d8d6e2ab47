"""Builds the expressions of a translation."""

from collections.abc import Container, Mapping

from ottla.analytics.postgres.dialect.functions import with_macro_names
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.statements.trees import Node, Parser, constant_text, is_parameter, nodes, with_arguments
from ottla.analytics.postgres.values.arrays import parse_array


class Values:
    """The values of a query's parameters, by their numbers. A translation holds for all that agree with ``read``."""

    def __init__(self, values: Mapping[str, object]) -> None:
        self._values = values
        self.read: dict[str, object] = {}

    def get(self, number: str) -> object:
        self.read[number] = self._values.get(number)
        return self.read[number]


class Builder:
    """Has the parser, the values of the query's parameters, and the aliases that it may use like columns."""

    def __init__(self, parser: Parser, values: Values, aliases: Container[str] = ()) -> None:
        self._aliases = aliases
        self.parser = parser
        self._values = values

    def apply(self, template: str, *operands: Node, in_place_from: int | None = None) -> Node:
        """Return an expression of ``$0``, ``$1`` and so on, which may call ``pg.name(...)``.

        Each operand is bound and evaluated once, as the argument of a lambda. A macro alone would copy it for each use,
        which is exponential in nested calls. Constants stay in place, because some functions require them.
        So do the operands from the index ``in_place_from`` on.
        """
        bound = enumerate(operands[:in_place_from])
        variables = {f"_operand_{index}": operand for index, operand in bound if not is_constant(operand)}
        body = with_macro_names(template)
        for index in reversed(range(len(operands))):
            name = f"_operand_{index}"
            body = body.replace(f"${index}", name if name in variables else f"${name}")
        if variables:
            body = f"invoke(lambda {', '.join(variables)}: {body}, ${', $'.join(variables)})"
        parts = {f"_operand_{index}": operand for index, operand in enumerate(operands)}
        return self.parser.expression(body, **parts)

    def call(self, name: str, *operands: Node, in_place_from: int | None = None) -> Node:
        """Return a call of a function in ``definitions/``."""
        arguments = ", ".join(f"${index}" for index in range(len(operands)))
        return self.apply(f'pg."{name}"({arguments})', *operands, in_place_from=in_place_from)

    def convert(self, name: str, operand: Node) -> Node:
        """Call a definition that leaves most types as they are. A column then stays one, for scans and aggregates."""
        # DuckDB does not know the type of an alias while it chooses the overload of a macro.
        is_column = operand["class"] == "COLUMN_REF" and ".".join(operand["column_names"]).lower() not in self._aliases
        return self.call(name, operand, in_place_from=0 if is_column else None)

    def call_like(self, name: str, typed: Node, *constants: Node) -> Node:
        """Return a call of a definition that uses only the type of its first argument.

        Without its value, DuckDB folds the call into a constant. Only a comparison with one limits what a scan fetches.
        """
        return self.call(name, self.parser.expression("CASE WHEN false THEN $typed END", typed=typed), *constants)

    def string(self, text: str | None) -> Node:
        return self.parser.string(text)

    def array(self, text: str) -> Node:
        """Return a list of strings for a literal such as ``{a,b}``. Raises ``ValueError``."""
        elements = [self.string(element) for element in parse_array(text.strip())]
        return with_arguments(self.parser.expression("list_value()"), elements)

    def value(self, node: Node) -> object:
        """Return the text of a literal, or the value of a parameter. Return None for NULL and for other expressions."""
        while node["class"] == "CAST":
            node = node["child"]
        return self._values.get(node["identifier"]) if is_parameter(node) else constant_text(node)

    def is_foldable(self, node: Node) -> bool:
        """Return True for an expression such as ``1 + 1``, which DuckDB accepts where it requires a constant."""
        functions = set()
        for part in nodes(node):
            is_column = not part.get("column_names", ["_operand_"])[0].startswith("_operand_")
            if is_column or part.get("class") in ("STAR", "SUBQUERY", "WINDOW", "POSITIONAL_REFERENCE"):
                return False
            if "function_name" in part:
                functions.add(part["function_name"].lower())
        return not functions or functions.isdisjoint(self.parser.varying_functions)

    def required_text(self, node: Node, role: str) -> str | None:
        """Return the text of an argument that must be known during the translation, or None for NULL."""
        value = self.value(node)
        if not is_constant(node) or not isinstance(value, str | None):
            raise unsupported(f"a computed {role}", "Write it as a literal, or pass it as a parameter.")
        return value


def is_constant(node: Node) -> bool:
    """Return True for a literal or a parameter, which may be inside casts."""
    while node["class"] == "CAST":
        node = node["child"]
    return node["class"] in ("CONSTANT", "PARAMETER")


def is_unpacked(node: Node) -> bool:
    """Return True for ``*COLUMNS(...)``, which stands for any number of arguments."""
    return bool(node["type"] == "OPERATOR_UNPACK")


def string_literal(node: Node) -> str | None:
    """Return the text of a string without a cast. PostgreSQL takes its type from the context."""
    match node:
        case {"class": "CONSTANT", "literal": {"kind": "STRING"} as literal}:
            return str(literal.get("text", ""))
    return None
