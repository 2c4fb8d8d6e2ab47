"""Expressions and their types, casts, operators, and scalar and aggregate functions."""
