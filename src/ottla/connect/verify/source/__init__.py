"""Compares the tables of a change-capture connector with its topics."""
