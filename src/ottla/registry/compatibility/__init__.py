"""The machinery behind the compatibility rules: a bounded walk over pairs of schemas, and the parts of JSON Schema."""
